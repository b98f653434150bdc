package dev.dtkv.spring;

import dev.dtkv.DtkvException;
import java.util.List;
import java.util.Map;
import org.apache.commons.logging.Log;
import org.springframework.boot.context.config.ConfigData;
import org.springframework.boot.context.config.ConfigDataLoader;
import org.springframework.boot.context.config.ConfigDataLoaderContext;
import org.springframework.boot.logging.DeferredLogFactory;

/** Reads a directory once. It keeps no connection, because Spring also loads for contexts that it never starts. */
final class Loader implements ConfigDataLoader<Directory> {
  private final Log log;

  Loader(DeferredLogFactory logs) {
    log = logs.getLog(Loader.class);
  }

  @Override
  public ConfigData load(ConfigDataLoaderContext context, Directory directory) {
    var source = new DtkvPropertySource(directory, read(directory));
    // Imports and profiles cannot follow changes, so they stay with the files of the application.
    return new ConfigData(List.of(source), ConfigData.Option.IGNORE_IMPORTS, ConfigData.Option.IGNORE_PROFILES);
  }

  private Map<String, String> read(Directory directory) {
    String place = directory + " in " + directory.options.describeStore();
    try (var client = directory.options.connect()) {
      var values = Names.properties(directory.key, directory.options.store(client).cache(directory.key).snapshot());
      if (values.isEmpty() && !directory.mayBeMissing) {
        throw new IllegalStateException(
            "there are no values below " + place + "; put some there, or import optional:" + directory);
      }
      return values;
    } catch (DtkvException error) {
      if (!directory.mayBeMissing) {
        throw new IllegalStateException("cannot read " + place + ": " + error.getMessage(), error);
      }
      log.warn("starting without " + place + ": " + error.getMessage());
      return Map.of();
    }
  }
}
