package dev.dtkv.spring;

import com.google.protobuf.ByteString;
import dev.dtkv.Keys;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Objects;
import java.util.Set;
import java.util.SortedMap;
import java.util.TreeSet;

/** Maps keys to property names: those that Spring would have read from the file that {@code dtkv import} stored. */
final class Names {
  private Names() {}

  static Map<String, String> properties(String directory, SortedMap<String, ByteString> values) {
    String prefix = directory.isEmpty() ? "" : directory + ".";
    var properties = new LinkedHashMap<String, String>();
    values.forEach((key, value) -> {
      String name = key.startsWith(prefix) ? name(prefix, key, values) : "";
      if (!name.isEmpty()) {
        properties.put(name, value.toStringUtf8());
      }
    });
    return Collections.unmodifiableMap(properties);
  }

  /** The properties that were added, changed or removed. */
  static Set<String> differences(Map<String, String> before, Map<String, String> after) {
    var names = new TreeSet<>(before.keySet());
    names.addAll(after.keySet());
    names.removeIf(name -> Objects.equals(before.get(name), after.get(name)));
    return Collections.unmodifiableSet(names);
  }

  private static String name(String prefix, String key, SortedMap<String, ByteString> values) {
    var name = new StringBuilder();
    String parent = prefix;
    for (String segment : key.substring(prefix.length()).split("\\.")) {
      if (isListIndex(parent, segment, values)) {
        name.append('[').append(segment).append(']');
      } else if (!segment.equals(Keys.OWN_VALUE)) {
        String separator = name.isEmpty() || segment.startsWith("[") ? "" : ".";
        name.append(separator).append(Keys.unescape(segment));
      }
      parent += segment + ".";
    }
    return name.toString();
  }

  /** A number is a list index only if item 0 exists. Other numbers, as in {@code messages.404}, are keys of a map. */
  private static boolean isListIndex(String parent, String segment, SortedMap<String, ByteString> values) {
    if (!segment.chars().allMatch(digit -> digit >= '0' && digit <= '9')) {
      return false;
    }
    // The slash follows the dot in ASCII, so this range has the keys below item 0.
    return values.containsKey(parent + "0") || !values.subMap(parent + "0.", parent + "0/").isEmpty();
  }
}
