package dev.dtkv.spring;

import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;

/** Registers a {@link Follower} in each context that has imports. It starts and stops with the context. */
final class Initializer implements ApplicationContextInitializer<ConfigurableApplicationContext> {
  private static final Log LOG = LogFactory.getLog(Initializer.class);

  @Override
  public void initialize(ConfigurableApplicationContext context) {
    Versions.checkBoot();
    var sources = DtkvPropertySource.allIn(context.getEnvironment());
    if (sources.isEmpty()) {
      return;
    }
    new CloudRefresh(context).checkVersion();
    // Again, because other post-processors and tests may have added sources since.
    ProfileCheck.apply(context.getEnvironment());
    var effective = Options.of(context.getEnvironment());
    sources.forEach(source -> warnIfDisabled(source.directory, effective));
    sources.forEach(source -> warnIfWithoutFile(source.directory, effective));
    Fallback.rejectForOtherImports(sources, LOG);
    context.getBeanFactory().registerSingleton(Follower.class.getName(), new Follower(context));
  }

  private static void warnIfWithoutFile(Directory directory, Options effective) {
    if (effective.fallbackFile().isPresent() && directory.options.fallbackFile().isEmpty()) {
      LOG.warn(directory + " has no fallback file, because only a later source sets dtkv.fallback-file"
          + "; set it in the file of the import, on the command line or in a variable");
    }
  }

  private static void warnIfDisabled(Directory directory, Options effective) {
    if (!effective.enabled()) {
      LOG.warn("the application has the properties of " + directory + ", although a later source sets "
          + "dtkv.enabled=false; set it in the file of the import, on the command line or in a variable");
    }
  }
}
