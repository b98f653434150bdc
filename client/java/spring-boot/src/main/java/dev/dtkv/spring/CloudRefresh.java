package dev.dtkv.spring;

import java.util.Collection;
import java.util.Set;
import org.springframework.context.ApplicationContext;
import org.springframework.context.ApplicationEvent;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;

/** Lets Spring Cloud refresh beans, if the application has it. Reflection keeps this module free of its versions. */
final class CloudRefresh {
  private static final String EVENT = "org.springframework.cloud.context.environment.EnvironmentChangeEvent";
  private static final String SCOPE = "org.springframework.cloud.context.scope.refresh.RefreshScope";
  private static final String REFRESHER = "org.springframework.cloud.context.refresh.ContextRefresher";

  private final ApplicationContext context;
  // The ContextRefresher, if there is one. It holds its own monitor throughout a refresh.
  private volatile Object monitor = new Object();

  CloudRefresh(ApplicationContext context) {
    this.context = context;
  }

  static boolean isEnvironmentChange(ApplicationEvent event) {
    return event.getClass().getName().equals(EVENT);
  }

  boolean isPresent() {
    return ClassUtils.isPresent(EVENT, context.getClassLoader());
  }

  void checkVersion() {
    if (isPresent()) {
      Versions.checkCloud(type(EVENT));
    }
  }

  /** Finds Spring Cloud's ContextRefresher, to share its monitor. Call this once the context has its beans. */
  void findRefresher() {
    if (isPresent()) {
      beans(REFRESHER).forEach(refresher -> monitor = refresher);
    }
  }

  boolean isRefreshingOnThisThread() {
    return Thread.holdsLock(monitor);
  }

  /** Binds {@code @ConfigurationProperties} again, and sets the levels of loggers. */
  void rebind(Set<String> names) {
    // Two threads that bind at once leave Boot's cache of names switched on, and new properties then never arrive.
    synchronized (monitor) {
      try {
        context.publishEvent(type(EVENT).getConstructor(Object.class, Set.class).newInstance(context, names));
      } catch (ReflectiveOperationException error) {
        ReflectionUtils.handleReflectionException(error);
      }
    }
  }

  /** Discards the beans with {@code @RefreshScope}. */
  void refreshScope() {
    synchronized (monitor) {
      for (Object scope : beans(SCOPE)) {
        ReflectionUtils.invokeMethod(ClassUtils.getMethod(type(SCOPE), "refreshAll"), scope);
      }
    }
  }

  private Collection<?> beans(String typeName) {
    return context.getBeansOfType(type(typeName)).values();
  }

  private Class<?> type(String name) {
    return ClassUtils.resolveClassName(name, context.getClassLoader());
  }
}
