package dev.dtkv.spring;

import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;

/** Gives each import a follower, which starts and stops with the context. */
final class Initializer implements ApplicationContextInitializer<ConfigurableApplicationContext> {
  @Override
  public void initialize(ConfigurableApplicationContext context) {
    for (var any : context.getEnvironment().getPropertySources()) {
      if (any instanceof DtkvPropertySource source && source.directory.options.follow()) {
        context.getBeanFactory().registerSingleton(source.getName(), new Follower(context, source));
      }
    }
  }
}
