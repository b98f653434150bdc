package dev.dtkv.spring;

import java.lang.module.ModuleDescriptor.Version;
import org.springframework.boot.SpringApplication;

/**
 * Refuses versions of Spring that would give beans wrong values. Before 5.1, Spring Cloud binds a change into the live
 * bean, which then has a value that its validation refused, and may keep a property that was removed. Spring Boot 3 has
 * no later Spring Cloud.
 */
final class Versions {
  private Versions() {}

  static void checkBoot() {
    require("Spring Boot", SpringApplication.class, "4", "upgrade it");
  }

  static void checkCloud(Class<?> member) {
    require("spring-cloud-context", member, "5.1",
        "with earlier ones, beans keep removed and invalid values; upgrade it, or remove it and use DtkvChangeEvent");
  }

  private static void require(String name, Class<?> member, String minimum, String advice) {
    // A repackaged jar may have no version, or that of the application.
    var origin = member.getPackage();
    String found = origin.getImplementationVersion();
    boolean isOwn = found != null && String.valueOf(origin.getImplementationTitle()).matches("(?i)spring.*");
    if (isOwn && Version.parse(found).compareTo(Version.parse(minimum)) < 0) {
      throw new IllegalStateException(
          "dtkv-spring-boot needs " + name + " " + minimum + " or later, not " + found + "; " + advice);
    }
  }
}
