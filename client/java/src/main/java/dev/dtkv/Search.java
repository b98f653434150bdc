package dev.dtkv;

/** Decides how long calls look for a group on other nodes. A node that has not joined yet knows none. */
final class Search {
  // One address may stand for several nodes.
  private static final int EXTRA_TRIES = 3;
  private static final long REST_MS = 3_000;

  private final int missesMax;
  private volatile long restsUntil = Tasks.now();

  Search(Connection connection) {
    missesMax = connection.addresses.size() + EXTRA_TRIES;
  }

  /** After a search in vain it rests, so that a wrong id causes no storm of connections. */
  boolean continuesAfter(int misses) {
    if (misses > missesMax) {
      restsUntil = Tasks.now() + REST_MS;
    }
    return Tasks.now() >= restsUntil;
  }
}
