package dev.dtkv.spring;

import dev.dtkv.Client;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.AutoConfigureOrder;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Lazy;
import org.springframework.core.Ordered;
import org.springframework.core.env.Environment;

/** Offers a {@link Client}. It runs last, so that it also yields to the client of another auto-configuration. */
@AutoConfiguration
@AutoConfigureOrder(Ordered.LOWEST_PRECEDENCE)
@ConditionalOnBooleanProperty(name = "dtkv.enabled", matchIfMissing = true)
final class ClientConfiguration {
  /** Lazy, because an application that needs no client must start without the store. The name clashes with none. */
  @Bean("dev.dtkv.Client")
  @Lazy
  @ConditionalOnMissingBean
  Client client(Environment environment) {
    return Options.bind(Binder.get(environment)).connect();
  }
}
