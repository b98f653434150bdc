package dev.dtkv.spring;

import dev.dtkv.DtkvException;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import org.apache.commons.logging.Log;
import org.springframework.boot.context.config.ConfigData;
import org.springframework.boot.context.config.ConfigDataLoader;
import org.springframework.boot.context.config.ConfigDataLoaderContext;
import org.springframework.boot.logging.DeferredLogFactory;

/** Reads a directory once. It keeps no connection, because Spring also loads for contexts that it never starts. */
final class Loader implements ConfigDataLoader<Directory> {
  private final Log log;
  // Spring makes a loader for each start and each refresh.
  private final Set<String> locations = new HashSet<>();

  Loader(DeferredLogFactory logs) {
    log = logs.getLog(Loader.class);
  }

  @Override
  public ConfigData load(ConfigDataLoaderContext context, Directory directory) {
    if (!directory.options.enabled()) {
      log.info("not importing " + directory.location() + ", because dtkv.enabled is false");
      return ConfigData.EMPTY;
    }
    // Imports and profiles cannot follow changes, so they stay with the files of the application.
    return new ConfigData(
        List.of(source(directory)), ConfigData.Option.IGNORE_IMPORTS, ConfigData.Option.IGNORE_PROFILES);
  }

  private DtkvPropertySource source(Directory directory) {
    // A source replaces any other of its name.
    String name = locations.add(directory.location()) ? directory.location() : directory.toString();
    var previous = Follower.beforeRefresh(directory);
    // The follower keeps its source current, so a refresh has nothing to read.
    var followed = previous.filter(source -> source.directory.options.follow() && source.getName().equals(name));
    if (followed.isPresent() && directory.options.follow()) {
      return followed.get();
    }
    return new DtkvPropertySource(name, directory, readOrKeep(directory, previous));
  }

  private Map<String, String> readOrKeep(Directory directory, Optional<DtkvPropertySource> previous) {
    try {
      return read(directory);
    } catch (DtkvException error) {
      if (!directory.mayBeMissing) {
        throw new IllegalStateException("cannot read " + directory + ": " + error.getMessage(), error);
      }
      String action = previous.isPresent() ? "keeping the last values of " : "starting without ";
      log.warn(action + directory + ": " + error.getMessage());
      return previous.map(DtkvPropertySource::snapshot).orElse(Map.of());
    }
  }

  private Map<String, String> read(Directory directory) {
    try (var client = directory.options.connect()) {
      var cache = directory.options.origin().store(client).cache(directory.key);
      var values = Names.properties(directory.key, cache.snapshot());
      if (values.isEmpty() && !directory.mayBeMissing) {
        throw new IllegalStateException(
            "there are no values below " + directory + "; put some there, or import optional:" + directory.location());
      }
      log.info("properties from " + directory + ": " + values.size());
      return values;
    }
  }
}
