package dev.dtkv.spring;

import dev.dtkv.Client;
import dev.dtkv.Store;
import java.util.List;
import java.util.Objects;

/**
 * The keyspace or numbered group that an import reads; an empty keyspace and the group 0 are not set. Without
 * endpoints, the library chooses them.
 */
record Origin(List<String> endpoints, String keyspace, int group) {
  Origin {
    group = keyspace.isEmpty() ? group : 0;
  }

  boolean isNamed() {
    return !keyspace.isEmpty() || group != 0;
  }

  Store store(Client client) {
    return keyspace.isEmpty() ? client.group(group) : client.keyspace(keyspace);
  }

  /** Identifies the store regardless of the endpoints' order. Without endpoints, it uses the environment variables. */
  String identity() {
    var addresses = endpoints.isEmpty() ? List.of(variable("DTKV_ADDRESS"), variable("DTKV_ENDPOINTS"))
        : endpoints.stream().map(String::strip).sorted().toList();
    return String.join(",", addresses) + " " + keyspace + "/" + group;
  }

  private static String variable(String name) {
    return Objects.requireNonNullElse(System.getenv(name), "");
  }

  @Override
  public String toString() {
    String store = keyspace.isEmpty() ? "group " + group : "the keyspace " + keyspace;
    return endpoints.isEmpty() ? store : store + " at " + String.join(",", endpoints);
  }
}
