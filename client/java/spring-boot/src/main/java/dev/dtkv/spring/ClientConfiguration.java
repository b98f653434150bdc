package dev.dtkv.spring;

import dev.dtkv.Client;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigureOrder;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.Ordered;
import org.springframework.core.env.ConfigurableEnvironment;

/**
 * Provides a {@link Client} bean. It runs last, so that a client from another auto-configuration also takes precedence.
 */
@AutoConfiguration
@AutoConfigureOrder(Ordered.LOWEST_PRECEDENCE)
@ConditionalOnBooleanProperty(name = "dtkv.enabled", matchIfMissing = true)
final class ClientConfiguration {
  /**
   * Lazy, because an application that needs no client must start without the store. The qualified name avoids clashes.
   */
  @Bean("dev.dtkv.Client")
  @Lazy
  @ConditionalOnMissingBean
  Client client(ConfigurableEnvironment environment) {
    return Options.of(environment).connect();
  }
}
