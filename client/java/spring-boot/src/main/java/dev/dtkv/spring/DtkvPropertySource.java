package dev.dtkv.spring;

import dev.dtkv.Cache;
import java.util.Map;
import java.util.Optional;
import org.springframework.core.env.EnumerablePropertySource;

/** The values below one imported directory. Its name is that of the import, like {@code dtkv:app}. */
public final class DtkvPropertySource extends EnumerablePropertySource<String> {
  final Directory directory;
  private volatile Map<String, String> values;
  private volatile Optional<Cache> cache = Optional.empty();

  DtkvPropertySource(Directory directory, Map<String, String> values) {
    super(directory.toString(), directory.key);
    this.directory = directory;
    this.values = values;
  }

  /** All properties at one moment, whereas a write may come between two calls of {@link #getProperty}. */
  public Map<String, String> snapshot() {
    return values;
  }

  /** Whether the properties follow the store now. If not, they keep their last values. */
  public boolean isCurrent() {
    return cache.map(Cache::isCurrent).orElse(false);
  }

  @Override
  public String getProperty(String name) {
    return values.get(name);
  }

  @Override
  public boolean containsProperty(String name) {
    return values.containsKey(name);
  }

  @Override
  public String[] getPropertyNames() {
    return values.keySet().toArray(String[]::new);
  }

  void update(Map<String, String> values, Cache cache) {
    this.values = values;
    this.cache = Optional.of(cache);
  }
}
