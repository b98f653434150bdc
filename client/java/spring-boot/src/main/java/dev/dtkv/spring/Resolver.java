package dev.dtkv.spring;

import java.util.List;
import org.springframework.boot.context.config.ConfigDataLocation;
import org.springframework.boot.context.config.ConfigDataLocationResolver;
import org.springframework.boot.context.config.ConfigDataLocationResolverContext;
import org.springframework.boot.context.config.Profiles;

/** Recognizes {@code dtkv:DIRECTORY} in {@code spring.config.import}. */
final class Resolver implements ConfigDataLocationResolver<Directory> {
  @Override
  public boolean isResolvable(ConfigDataLocationResolverContext context, ConfigDataLocation location) {
    return location.hasPrefix(Directory.PREFIX);
  }

  /** A document for an active profile may name another store, so the import waits until profiles are known. */
  @Override
  public List<Directory> resolve(ConfigDataLocationResolverContext context, ConfigDataLocation location) {
    return List.of();
  }

  @Override
  public List<Directory> resolveProfileSpecific(
      ConfigDataLocationResolverContext context, ConfigDataLocation location, Profiles profiles) {
    String key = location.getNonPrefixedValue(Directory.PREFIX).strip();
    return List.of(new Directory(key, Options.bind(context.getBinder()), location.isOptional()));
  }
}
