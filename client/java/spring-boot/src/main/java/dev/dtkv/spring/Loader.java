package dev.dtkv.spring;

import dev.dtkv.DtkvException;
import java.io.IOException;
import java.time.Instant;
import java.util.HashSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import org.apache.commons.logging.Log;
import org.springframework.boot.context.config.ConfigData;
import org.springframework.boot.context.config.ConfigDataLoader;
import org.springframework.boot.context.config.ConfigDataLoaderContext;
import org.springframework.boot.logging.DeferredLogFactory;

/** Reads a directory once. It keeps no connection, because Spring also loads imports for contexts that never start. */
final class Loader implements ConfigDataLoader<Directory> {
  private final Log log;
  private final Fallback fallback;
  // Spring makes a loader for each start and each refresh.
  private final Set<String> locations = new HashSet<>();

  Loader(DeferredLogFactory logs) {
    log = logs.getLog(Loader.class);
    fallback = new Fallback(log);
  }

  @Override
  public ConfigData load(ConfigDataLoaderContext context, Directory directory) {
    if (!directory.options.enabled()) {
      log.info("not importing " + directory.location() + ", because dtkv.enabled is false");
      return ConfigData.EMPTY;
    }
    // Also for an optional import, because waiting would never bring its properties.
    if (!directory.options.origin().isNamed()) {
      throw new IllegalStateException("no keyspace or group is named for " + directory.location()
          + "; set dtkv.keyspace in the file of the import, or DTKV_KEYSPACE. For a numbered group, set dtkv.group or "
          + "DTKV_GROUP (up to 0.26.0, the default was group 1)");
    }
    // Imports and profiles cannot follow changes, so they stay with the files of the application.
    return new ConfigData(
        List.of(source(directory)), ConfigData.Option.IGNORE_IMPORTS, ConfigData.Option.IGNORE_PROFILES);
  }

  private DtkvPropertySource source(Directory directory) {
    // A property source replaces any other of the same name, so a repeated location gets a longer name.
    String name = locations.add(directory.location()) ? directory.location() : directory.toString();
    var previous = Follower.beforeRefresh(directory);
    // The follower keeps its source current, so a refresh has nothing to read.
    var followed = previous.filter(source -> source.directory.options.follow() && source.getName().equals(name));
    if (followed.isPresent() && directory.options.follow()) {
      return followed.get();
    }
    var source = new DtkvPropertySource(name, directory, readOrFallBack(directory, previous));
    fallback.remember(source);
    return source;
  }

  private Loaded readOrFallBack(Directory directory, Optional<DtkvPropertySource> previous) {
    if (fallback.isInUseFor(directory)) {
      return restore(directory, "the store could not be reached for another import", null);
    }
    var outage = new Outage();
    try {
      return read(directory, outage);
    } catch (DtkvException error) {
      // A running application has newer values than the file.
      if (directory.options.fallbackFile().isEmpty() || Follower.isRefreshing()) {
        return giveUp(directory, previous, error.getMessage(), error);
      }
      if (outage.explains(error, directory.options.origin())) {
        return restore(directory, error.getMessage(), error);
      }
      return giveUp(directory, previous,
          error.getMessage() + "; the fallback file is not used, because this is a refusal and no outage", error);
    }
  }

  private Loaded restore(Directory directory, String problem, DtkvException cause) {
    try {
      return fallback.restore(directory, problem);
    } catch (IOException error) {
      String unusable = Fallback.unusable(directory, PrivateFile.describe(error));
      return giveUp(directory, Optional.empty(), problem + "; " + unusable, cause);
    }
  }

  private Loaded giveUp(
      Directory directory, Optional<DtkvPropertySource> previous, String problem, DtkvException cause) {
    if (!directory.mayBeMissing) {
      throw new IllegalStateException("cannot read " + directory + ": " + problem, cause);
    }
    String action = previous.isPresent() ? "keeping the last values of " : "starting without ";
    log.warn(action + directory + ": " + problem);
    return previous.map(DtkvPropertySource::keep).orElse(Loaded.NOTHING);
  }

  private Loaded read(Directory directory, Outage outage) {
    try (var client = directory.options.connect(outage)) {
      var cache = directory.options.origin().store(client).cache(directory.key);
      var values = Names.properties(directory.key, cache.snapshot());
      if (values.isEmpty() && !directory.mayBeMissing) {
        throw new IllegalStateException(
            "there are no values below " + directory + "; put some there, or import optional:" + directory.location());
      }
      log.info("properties from " + directory + ": " + values.size());
      return Loaded.fromStore(values, Instant.now());
    }
  }
}
