package dev.dtkv.spring;

import java.util.Objects;
import org.springframework.boot.context.config.ConfigDataResource;

/**
 * The target of one {@code spring.config.import}: a directory of one store. Spring loads equal directories only once.
 */
final class Directory extends ConfigDataResource {
  static final String PREFIX = "dtkv:";

  final String key;
  final Options options;
  final boolean mayBeMissing;

  Directory(String key, Options options, boolean mayBeMissing) {
    super(mayBeMissing);
    this.key = key;
    this.options = options;
    this.mayBeMissing = mayBeMissing;
  }

  /** The import as the application wrote it. */
  String location() {
    return PREFIX + key;
  }

  /** Names this import in a fallback file. */
  String identity() {
    return options.origin().identity() + " " + location();
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof Directory directory && key.equals(directory.key)
        && options.origin().equals(directory.options.origin()) && options.enabled() == directory.options.enabled();
  }

  @Override
  public int hashCode() {
    return Objects.hash(key, options.origin());
  }

  @Override
  public String toString() {
    return location() + " in " + options.origin();
  }
}
