package dev.dtkv.spring;

import java.util.Set;
import org.springframework.context.ApplicationContext;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Lets Spring Cloud refresh beans, if the application has it. Reflection keeps this module free of its versions. */
final class CloudRefresh {
  private static final String EVENT = "org.springframework.cloud.context.environment.EnvironmentChangeEvent";
  private static final String SCOPE = "org.springframework.cloud.context.scope.refresh.RefreshScope";

  private CloudRefresh() {}

  static boolean isPresent(ApplicationContext context) {
    return ClassUtils.isPresent(EVENT, context.getClassLoader());
  }

  /** Binds {@code @ConfigurationProperties} again, and sets the levels of loggers. */
  static void rebind(ApplicationContext context, Set<String> names) {
    var event = ClassUtils.resolveClassName(EVENT, context.getClassLoader());
    try {
      context.publishEvent(event.getConstructor(Object.class, Set.class).newInstance(context, names));
    } catch (ReflectiveOperationException error) {
      ReflectionUtils.handleReflectionException(error);
    }
  }

  /** Discards the beans with {@code @RefreshScope}. */
  static void refreshScope(ApplicationContext context) {
    var scope = ClassUtils.resolveClassName(SCOPE, context.getClassLoader());
    for (Object bean : context.getBeansOfType(scope).values()) {
      ReflectionUtils.invokeMethod(ClassUtils.getMethod(scope, "refreshAll"), bean);
    }
  }
}
