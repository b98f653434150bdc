package dev.dtkv;

import static java.nio.charset.StandardCharsets.UTF_8;
import static java.util.concurrent.CompletableFuture.completedFuture;

import dev.dtkv.v1.AdminGrpc;
import dev.dtkv.v1.GetKeyspaceRequest;
import java.util.HashMap;
import java.util.HexFormat;
import java.util.Map;
import java.util.concurrent.CompletableFuture;

/** The state that all views of one keyspace or group share. */
final class Target {
  final Client client;
  final int group;
  final Map<String, String> headers;
  final Sequences sequences;
  final Search search;
  private final String keyspace;
  private volatile Integer depth;

  Target(Client client, String keyspace, int group) {
    this.client = client;
    this.keyspace = keyspace;
    this.group = group;
    headers = keyspace.isEmpty() ? Map.of() : Map.of("dtkv-keyspace", keyspace);
    sequences = new Sequences(client.newId());
    search = new Search(client.connection);
  }

  static String percentEncoded(byte[] bytes) {
    return HexFormat.of().withPrefix("%").formatHex(bytes);
  }

  Call call(Map<String, String> metadata, long timeout) {
    return new Call(client.connection, search, metadata, timeout);
  }

  /** Lets a watch go on without the shards that fail. */
  Map<String, String> watchHeaders() {
    var all = new HashMap<>(headers);
    all.put("dtkv-missing-shards", "allow");
    return all;
  }

  /** Labels an owner, and keeps its calls on the shard of its key. */
  Map<String, String> ownerHeaders(String key) {
    var all = new HashMap<>(headers);
    all.put("dtkv-owner-name", percentEncoded("%.80s".formatted(client.label).getBytes(UTF_8)));
    if (!keyspace.isEmpty() && key.length() <= 512) {
      // A longer key might exceed the limit of metadata. Its calls go to all shards.
      all.put("dtkv-partition", percentEncoded(Keys.encode(key).toByteArray()));
    }
    return all;
  }

  CompletableFuture<Integer> depth(Call call) {
    Integer known = keyspace.isEmpty() ? Integer.valueOf(0) : depth;
    return known != null ? completedFuture(known)
        : call.send(AdminGrpc.getGetKeyspaceMethod(), GetKeyspaceRequest.newBuilder().setName(keyspace).build())
            .thenApply(found -> depth = found.getPartitionDepth());
  }

  /** Discards the cached partition depth, because the keyspace may have been created again with another. */
  void forgetDepth() {
    depth = null;
  }
}
