package dev.dtkv.spring;

import java.time.Instant;
import java.util.Map;
import java.util.Optional;

/**
 * The initial values of an import, until it follows the store.
 *
 * @param readAt when the values were read, if they are from the store
 * @param fallback the snapshot, if they are from the fallback file
 */
record Loaded(Map<String, String> values, Optional<Instant> readAt, Optional<Snapshot> fallback) {
  static final Loaded NOTHING = unconfirmed(Map.of());

  static Loaded fromStore(Map<String, String> values, Instant readAt) {
    return new Loaded(values, Optional.of(readAt), Optional.empty());
  }

  static Loaded fromFile(Snapshot snapshot, Directory directory) {
    return new Loaded(snapshot.imports().get(directory.identity()), Optional.empty(), Optional.of(snapshot));
  }

  static Loaded unconfirmed(Map<String, String> values) {
    return new Loaded(values, Optional.empty(), Optional.empty());
  }
}
