package dev.dtkv.spring;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import org.springframework.core.env.ConfigurableEnvironment;
import org.springframework.core.env.EnumerablePropertySource;

/**
 * The values below one imported directory. Its name is that of the import, like {@code dtkv:app}. If the same directory
 * is also imported from another store, the name of that later import includes its store, and only the import from the
 * store that the settings name has properties.
 */
public final class DtkvPropertySource extends EnumerablePropertySource<String> {
  final Directory directory;
  private volatile Loaded loaded;
  private volatile Optional<Follower> follower = Optional.empty();
  private volatile boolean isHidden;

  DtkvPropertySource(String name, Directory directory, Loaded loaded) {
    super(name, directory.key);
    this.directory = directory;
    this.loaded = loaded;
  }

  static List<DtkvPropertySource> allIn(ConfigurableEnvironment environment) {
    return environment.getPropertySources().stream()
        .filter(DtkvPropertySource.class::isInstance).map(DtkvPropertySource.class::cast).toList();
  }

  /** All properties at one moment, whereas a write may come between two calls of {@link #getProperty}. */
  public Map<String, String> snapshot() {
    return isHidden ? Map.of() : values();
  }

  /** Whether the properties follow the store now. If not, they keep their last values. */
  public boolean isCurrent() {
    return problem().isEmpty();
  }

  /** Why the properties do not follow the store now. Empty while they do. */
  public Optional<String> problem() {
    var problem = follower.map(own -> own.problem(this)).orElse(Optional.of(Follower.NOT_FOLLOWED));
    return problem.map(cause -> fallback()
        .map(snapshot -> "the values are from the fallback file, " + snapshot.describeAge() + ": " + cause)
        .orElse(cause));
  }

  @Override
  public String getProperty(String name) {
    return snapshot().get(name);
  }

  @Override
  public boolean containsProperty(String name) {
    return snapshot().containsKey(name);
  }

  @Override
  public String[] getPropertyNames() {
    return snapshot().keySet().toArray(String[]::new);
  }

  /** The values of the directory, even if they are hidden. */
  Map<String, String> values() {
    return followed().orElse(loaded.values());
  }

  boolean isFrom(Origin origin) {
    return directory.options.origin().identity().equals(origin.identity());
  }

  boolean isHidden() {
    return isHidden;
  }

  /** Hides the properties. The import stays, because the next start loads it again, perhaps from the fallback file. */
  void setHidden(boolean isHidden) {
    this.isHidden = isHidden;
  }

  Loaded loaded() {
    return loaded;
  }

  /** Replaces the loaded values. Call this only before the application starts. */
  void replace(Loaded other) {
    loaded = other;
  }

  /** The present values, for a source that succeeds this one. */
  Loaded keep() {
    return followed().map(Loaded::unconfirmed).orElse(loaded);
  }

  boolean isFromFile() {
    return fallback().isPresent();
  }

  private Optional<Snapshot> fallback() {
    return loaded.fallback().filter(snapshot -> followed().isEmpty());
  }

  private Optional<Map<String, String>> followed() {
    return follower.flatMap(own -> own.values(this));
  }

  /**
   * Attaches this source to a follower. Returns false if another running follower has it, as with a parent context's
   * imports.
   */
  synchronized boolean join(Follower candidate) {
    if (follower.isEmpty() || !follower.get().isRunning()) {
      follower = Optional.of(candidate);
    }
    return follower.get() == candidate;
  }
}
