package dev.dtkv.spring;

import dev.dtkv.Client;
import dev.dtkv.Store;
import java.util.List;

/** The keyspace or numbered group that an import reads. Without endpoints, the library chooses them. */
record Origin(List<String> endpoints, String keyspace, int group) {
  Origin {
    group = keyspace.isEmpty() ? group : 0;
  }

  Store store(Client client) {
    return keyspace.isEmpty() ? client.group(group) : client.keyspace(keyspace);
  }

  @Override
  public String toString() {
    String store = keyspace.isEmpty() ? "group " + group + " (dtkv.keyspace is not set)" : "the keyspace " + keyspace;
    return endpoints.isEmpty() ? store : store + " at " + String.join(",", endpoints);
  }
}
