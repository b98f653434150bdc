package dev.dtkv.spring;

import java.util.LinkedHashMap;
import java.util.Map;
import org.springframework.boot.autoconfigure.AutoConfiguration;
import org.springframework.boot.autoconfigure.condition.ConditionalOnBooleanProperty;
import org.springframework.boot.autoconfigure.condition.ConditionalOnClass;
import org.springframework.boot.autoconfigure.condition.ConditionalOnMissingBean;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.core.env.ConfigurableEnvironment;

/**
 * The health indicator, for the packages of both versions of Spring Boot. It is off by default, because an outage of
 * the store would otherwise take all instances of an application out of service, although they have their values.
 */
@AutoConfiguration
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

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "org.springframework.boot.actuate.health.HealthIndicator")
  static final class Boot3 {
    @Bean(BEAN)
    @ConditionalOnMissingBean(name = BEAN)
    org.springframework.boot.actuate.health.HealthIndicator indicator(ConfigurableEnvironment environment) {
      return () -> {
        var problems = problems(environment);
        String status = problems.isEmpty() ? "UP" : "DOWN";
        return org.springframework.boot.actuate.health.Health.status(status).withDetails(problems).build();
      };
    }
  }

  @Configuration(proxyBeanMethods = false)
  @ConditionalOnClass(name = "org.springframework.boot.health.contributor.HealthIndicator")
  static final class Boot4 {
    @Bean(BEAN)
    @ConditionalOnMissingBean(name = BEAN)
    org.springframework.boot.health.contributor.HealthIndicator indicator(ConfigurableEnvironment environment) {
      return () -> {
        var problems = problems(environment);
        String status = problems.isEmpty() ? "UP" : "DOWN";
        return org.springframework.boot.health.contributor.Health.status(status).withDetails(problems).build();
      };
    }
  }
}
