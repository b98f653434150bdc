package dev.dtkv.spring;

import java.io.IOException;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.stream.Collectors;
import org.apache.commons.logging.Log;

/**
 * Decides which imports of one application start come from fallback files. Either all imports of a store do, or none.
 */
final class Fallback {
  private static final String OTHER_IMPORTS = "it was written for other endpoints, another keyspace or other imports";

  private final Log log;
  private final Map<Path, Snapshot> snapshots = new HashMap<>();
  private final List<DtkvPropertySource> earlier = new ArrayList<>();

  Fallback(Log log) {
    this.log = log;
  }

  void remember(DtkvPropertySource source) {
    earlier.add(source);
  }

  /** Whether an earlier import of the same store has come from the file. */
  boolean isInUseFor(Directory directory) {
    return siblings(directory).stream().anyMatch(DtkvPropertySource::isFromFile);
  }

  /**
   * Loads an import from the file. Imports of the same store that were read before the outage switch to the file too.
   */
  Loaded restore(Directory directory, String cause) throws IOException {
    var path = directory.options.fallbackFile().orElseThrow();
    if (!snapshots.containsKey(path)) {
      snapshots.put(path, new FallbackFile(path).read());
    }
    var snapshot = snapshots.get(path);
    var fromStore = siblings(directory).stream().filter(source -> source.loaded().readAt().isPresent()).toList();
    check(snapshot, directory);
    for (var source : fromStore) {
      check(snapshot, source.directory);
    }
    fromStore.forEach(source -> source.replace(take(snapshot, source.directory, cause)));
    return take(snapshot, directory, cause);
  }

  static String unusable(Directory directory, String problem) {
    return "the fallback file " + directory.options.fallbackFile().orElseThrow() + " cannot be used: " + problem
        + "; a start that reaches the store writes it anew";
  }

  /**
   * Rejects a file that was written for other imports. Spring resolves imports one by one, so this check comes last.
   */
  static void rejectForOtherImports(List<DtkvPropertySource> sources, Log log) {
    for (var source : sources) {
      var directory = source.directory;
      var identities = sources.stream().map(other -> other.directory)
          .filter(other -> other.options.fallbackFile().equals(directory.options.fallbackFile()))
          .map(Directory::identity).collect(Collectors.toSet());
      if (source.loaded().fallback().filter(snapshot -> !snapshot.imports().keySet().equals(identities)).isPresent()) {
        String problem = directory + ": the store cannot be reached, and " + unusable(directory, OTHER_IMPORTS);
        if (!directory.mayBeMissing) {
          throw new IllegalStateException("cannot read " + problem);
        }
        log.warn("starting without " + problem);
        source.replace(Loaded.NOTHING);
      }
    }
  }

  private List<DtkvPropertySource> siblings(Directory directory) {
    return earlier.stream().filter(source -> source.directory.options.origin().equals(directory.options.origin())
        && source.directory.options.fallbackFile().equals(directory.options.fallbackFile())).toList();
  }

  private Loaded take(Snapshot snapshot, Directory directory, String cause) {
    log.warn("taking " + directory + " from the fallback file " + directory.options.fallbackFile().orElseThrow()
        + ", " + snapshot.describeAge() + ": " + cause);
    return Loaded.fromFile(snapshot, directory);
  }

  private static void check(Snapshot snapshot, Directory directory) throws IOException {
    var values = Optional.ofNullable(snapshot.imports().get(directory.identity()))
        .orElseThrow(() -> new IOException(OTHER_IMPORTS));
    if (values.isEmpty() && !directory.mayBeMissing) {
      throw new IOException("it has no values below " + directory.location());
    }
    var maxAge = directory.options.fallbackMaxAge();
    if (maxAge.isPresent() && (snapshot.isFromTheFuture() || snapshot.age().compareTo(maxAge.get()) > 0)) {
      throw new IOException("it was " + snapshot.describeAge() + ", and dtkv.fallback-max-age is "
          + Snapshot.describe(maxAge.get()) + "; check the clock, or raise or remove the limit");
    }
  }
}
