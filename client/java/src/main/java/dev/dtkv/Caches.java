package dev.dtkv;

import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;

/** Opens caches so that all keys which one write can change together share one of them, and so one stream. */
final class Caches {
  private Caches() {}

  static Cache open(Settings settings, List<String> keys) {
    return new Tracker(settings, keys).into(tracker -> new Cache(tracker, settings.timeout(), true));
  }

  static Map<String, Cache> openAll(Settings settings, List<String> keys) {
    var caches = new LinkedHashMap<String, Cache>();
    try {
      for (var roots : byPartition(settings, roots(keys))) {
        var cache = open(settings, roots);
        keys.stream().filter(key -> isCovered(key, roots)).forEach(key -> caches.put(key, cache));
      }
    } catch (Throwable error) {
      caches.values().forEach(Cache::close);
      throw error;
    }
    return Collections.unmodifiableMap(caches);
  }

  /** The keys that are below no other. */
  private static List<String> roots(List<String> keys) {
    return keys.stream().distinct().filter(key -> keys.stream().noneMatch(other -> isBelow(key, other))).toList();
  }

  /** Groups the roots by partition. A root above the partitions stays alone: any key in its group would be below it. */
  private static Collection<List<String>> byPartition(Settings settings, List<String> roots) {
    var target = settings.target();
    int depth = roots.size() > 1 ? Tasks.await(settings.run(false, target::depth)) : 0;
    var partitions = new LinkedHashMap<String, List<String>>();
    for (String root : roots) {
      partitions.computeIfAbsent(Keys.partition(root, depth), partition -> new ArrayList<>()).add(root);
    }
    return partitions.values();
  }

  private static boolean isCovered(String key, List<String> roots) {
    return roots.stream().anyMatch(root -> key.equals(root) || isBelow(key, root));
  }

  private static boolean isBelow(String key, String directory) {
    return directory.isEmpty() ? !key.isEmpty() : key.startsWith(directory + ".");
  }
}
