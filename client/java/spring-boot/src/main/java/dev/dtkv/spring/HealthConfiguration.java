package dev.dtkv.spring;

import java.util.LinkedHashMap;
import java.util.Map;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.boot.health.contributor.Health;
import org.springframework.boot.health.contributor.HealthIndicator;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.ConfigurableEnvironment;

/**
 * The health indicator. It is off by default, because an outage of the store would otherwise take all instances of an
 * application out of service, although they have their values.
 */
@AutoConfiguration
@ConditionalOnClass(HealthIndicator.class)
@ConditionalOnBooleanProperty(name = "dtkv.enabled", matchIfMissing = true)
@ConditionalOnBooleanProperty("management.health.dtkv.enabled")
final class HealthConfiguration {
  private static final String BEAN = "dtkvHealthIndicator";

  /** The problems of the imports that should follow the store or are from the fallback file, by their names. */
  private static Map<String, String> problems(ConfigurableEnvironment environment) {
    var problems = new LinkedHashMap<String, String>();
    for (var source : DtkvPropertySource.allIn(environment)) {
      if (source.directory.options.follow() || source.isFromFile()) {
        source.problem().ifPresent(problem -> problems.put(source.getName(), problem));
      }
    }
    return problems;
  }

  @Bean(BEAN)
  @ConditionalOnMissingBean(name = BEAN)
  HealthIndicator indicator(ConfigurableEnvironment environment) {
    return () -> {
      var problems = problems(environment);
      return Health.status(problems.isEmpty() ? "UP" : "DOWN").withDetails(problems).build();
    };
  }
}
