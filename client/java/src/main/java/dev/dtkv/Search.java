package dev.dtkv;

/** Limits how many nodes a call asks for its group. A node that has not joined yet knows no groups. */
final class Search {
  // One address may stand for several nodes.
  private static final int EXTRA_TRIES = 3;
  private static final long COOLDOWN_MS = 3_000;

  private final int missesMax;
  private volatile long cooldownUntil = Tasks.now();

  Search(Connection connection) {
    missesMax = connection.addresses.size() + EXTRA_TRIES;
  }

  /** Whether to ask another node. A failed search starts a cooldown, so that a wrong id causes no connection storm. */
  boolean continuesAfter(int misses) {
    if (misses > missesMax) {
      cooldownUntil = Tasks.now() + COOLDOWN_MS;
    }
    return Tasks.now() >= cooldownUntil;
  }
}
