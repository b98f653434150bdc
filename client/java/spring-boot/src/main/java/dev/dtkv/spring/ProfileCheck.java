package dev.dtkv.spring;

import org.springframework.boot.EnvironmentPostProcessor;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.context.config.ConfigDataEnvironmentPostProcessor;
import org.springframework.core.Ordered;
import org.springframework.core.env.ConfigurableEnvironment;

/**
 * Keeps an application from running on the properties of another store than the one that its settings name. Spring
 * loads a file's imports before it reads the files of profiles, so their settings come too late for these imports.
 * The check follows each loading of imports: at the start, and at a refresh.
 */
final class ProfileCheck implements EnvironmentPostProcessor, Ordered {
  @Override
  public int getOrder() {
    return ConfigDataEnvironmentPostProcessor.ORDER + 1;
  }

  @Override
  public void postProcessEnvironment(ConfigurableEnvironment environment, SpringApplication application) {
    apply(environment);
  }

  /** Hides each import of another store if its directory is also imported from the right one, and else throws. */
  static void apply(ConfigurableEnvironment environment) {
    var sources = DtkvPropertySource.allIn(environment);
    if (sources.isEmpty()) {
      return;
    }
    var effective = Options.of(environment);
    var named = effective.origin();
    var rightKeys =
        sources.stream().filter(source -> source.isFrom(named)).map(source -> source.directory.key).toList();
    for (var source : sources) {
      boolean isForeign = effective.enabled() && !source.isFrom(named);
      if (isForeign && !rightKeys.contains(source.directory.key)) {
        throw new IllegalStateException("the application would have the properties of " + source.directory
            + ", although a later source names " + named + "; import " + source.directory.location()
            + " there too, or name the store in the file of the import, on the command line or in a variable");
      }
      source.setHidden(isForeign);
    }
  }
}
