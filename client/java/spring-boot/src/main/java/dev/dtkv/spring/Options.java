package dev.dtkv.spring;

import dev.dtkv.Client;
import io.grpc.ClientInterceptor;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;
import org.springframework.boot.context.properties.bind.PropertySourcesPlaceholdersResolver;
import org.springframework.boot.context.properties.source.ConfigurationPropertySources;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.PropertySource;

/** The properties below {@code dtkv}. Spring also finds them in variables like {@code DTKV_ENDPOINTS}. */
record Options(boolean enabled, Origin origin, String credentials, Duration timeout, boolean follow,
    Optional<Path> fallbackFile, Optional<Duration> fallbackMaxAge) {
  /** Leaves out the imports: a copy of the application's file in the store may name another store. */
  static Options of(ConfigurableEnvironment environment) {
    List<PropertySource<?>> sources = environment.getPropertySources().stream()
        .filter(source -> !(source instanceof DtkvPropertySource))
        .filter(source -> !ConfigurationPropertySources.isAttachedConfigurationPropertySource(source))
        .toList();
    var placeholders = new PropertySourcesPlaceholdersResolver(environment);
    return bind(new Binder(ConfigurationPropertySources.from(sources), placeholders));
  }

  static Options bind(Binder binder) {
    var origin = new Origin(
        binder.bind("dtkv.endpoints", Bindable.listOf(String.class)).orElse(List.of()),
        binder.bind("dtkv.keyspace", String.class).orElse("").strip(),
        binder.bind("dtkv.group", Integer.class).orElse(0));
    String file = binder.bind("dtkv.fallback-file", String.class).orElse("").strip();
    var maxAge = Optional.ofNullable(binder.bind("dtkv.fallback-max-age", Duration.class).orElse(null));
    if (maxAge.filter(age -> age.isNegative() || age.isZero()).isPresent()) {
      throw new IllegalArgumentException("dtkv.fallback-max-age must be positive, like 24h; remove it for no limit");
    }
    return new Options(
        binder.bind("dtkv.enabled", Boolean.class).orElse(true),
        origin,
        binder.bind("dtkv.credentials", String.class).orElse("").strip(),
        binder.bind("dtkv.timeout", Duration.class).orElse(Duration.ofMinutes(1)),
        binder.bind("dtkv.follow", Boolean.class).orElse(true),
        file.isEmpty() ? Optional.empty() : Optional.of(Path.of(file).toAbsolutePath()),
        maxAge);
  }

  Client connect(ClientInterceptor... interceptors) {
    var builder = Client.builder().addresses(origin.endpoints().toArray(String[]::new)).timeout(timeout);
    if (!credentials.isEmpty()) {
      builder.credentials(Path.of(credentials));
    }
    return builder.interceptors(interceptors).connect();
  }
}
