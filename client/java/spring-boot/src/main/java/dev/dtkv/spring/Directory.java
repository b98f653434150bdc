package dev.dtkv.spring;

import org.springframework.boot.context.config.ConfigDataResource;

/** What one import names. Spring loads equal ones once. */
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

  @Override
  public boolean equals(Object other) {
    return other instanceof Directory directory && key.equals(directory.key);
  }

  @Override
  public int hashCode() {
    return key.hashCode();
  }

  @Override
  public String toString() {
    return PREFIX + key;
  }
}
