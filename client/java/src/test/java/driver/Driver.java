package driver;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.gson.FieldNamingPolicy;
import com.google.gson.Gson;
import com.google.gson.annotations.SerializedName;
import com.google.protobuf.ByteString;
import dev.dtkv.AsyncStore;
import dev.dtkv.Cache;
import dev.dtkv.Client;
import dev.dtkv.DtkvException;
import dev.dtkv.Event;
import dev.dtkv.Keys;
import dev.dtkv.Leader;
import dev.dtkv.Listing;
import dev.dtkv.Lock;
import dev.dtkv.Node;
import dev.dtkv.Op;
import dev.dtkv.RefusedException;
import dev.dtkv.Store;
import dev.dtkv.Txn;
import dev.dtkv.UnknownOutcomeException;
import dev.dtkv.v1.Compare.Relation;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;

/** Lets the scenario in e2e/tests/cluster/languages call the library: one JSON object on each line. */
public final class Driver {
  private static final Gson JSON = new Gson().newBuilder().serializeNulls()
      .setFieldNamingPolicy(FieldNamingPolicy.LOWER_CASE_WITH_UNDERSCORES).create();
  private static final PrintStream OUT = new PrintStream(System.out, true, UTF_8);
  private static final Map<Long, AutoCloseable> OBJECTS = new ConcurrentHashMap<>();
  private static final Map<Long, CompletableFuture<Void>> LOSSES = new ConcurrentHashMap<>();

  private record Request(long id, String op, long on, List<String> addresses, String keyspace, int group,
      String credentials, long timeoutMs, boolean gzip, boolean async, String key, String value, boolean allowEmpty,
      Long expectIndex, boolean recursive, String expect, @SerializedName("new") String replacement, int pageSize,
      List<List<String>> items, List<String> keys, @SerializedName("if") List<Request> conditions, List<Request> then,
      @SerializedName("else") List<Request> otherwise, long updateIndex, long ttlMs, Long waitMs, Long guard,
      String path) {}

  private record Connected(Client client, Store store, boolean isAsync) implements AutoCloseable {
    @Override
    public void close() {
      client.close();
    }
  }

  public static void main(String[] args) {
    var threads = Executors.newCachedThreadPool();
    new BufferedReader(new InputStreamReader(System.in, UTF_8)).lines()
        .forEach(line -> threads.execute(() -> answer(JSON.fromJson(line, Request.class))));
    threads.shutdown();
  }

  private static void answer(Request request) {
    try {
      send(request, "ok", run(request));
    } catch (Exception error) {
      send(request, "error", describe(error));
    }
  }

  private static Object run(Request request) throws Exception {
    var object = OBJECTS.get(request.on);
    switch (request.op) {
      case "connect" -> OBJECTS.put(request.id, connect(request));
      case "close" -> object.close();
      case "lost" -> LOSSES.get(request.on).join();
      case "cached" -> {
        var values = new HashMap<String, String>();
        ((Cache) object).snapshot().forEach((key, value) -> values.put(key, value.toStringUtf8()));
        return fields("values", values);
      }
      case "path" -> {
        String key = Keys.pathToKey(request.path, "/");
        return fields("key", key, "path", Keys.keyToPath(key, "/"));
      }
      default -> {
        var connected = (Connected) object;
        var store = request.allowEmpty ? connected.store.withEmptyValues() : connected.store;
        store = request.guard == null ? store : store.withGuard((Lock) OBJECTS.get(request.guard));
        return connected.isAsync ? callAsync(store.async(), request) : call(store, request);
      }
    }
    return fields();
  }

  private static Connected connect(Request request) {
    var client = Client.builder().addresses(request.addresses.toArray(String[]::new)).gzip(request.gzip)
        .credentials(request.credentials == null ? null : Path.of(request.credentials))
        .timeout(Duration.ofMillis(request.timeoutMs)).connect();
    var store = request.keyspace == null ? client.group(request.group) : client.keyspace(request.keyspace);
    return new Connected(client, store.withCreateParents(), request.async);
  }

  private static Object callAsync(AsyncStore store, Request request) {
    return switch (request.op) {
      case "get" -> fields("node", node(store.get(request.key).join()));
      case "put" -> store.put(put(request)).join();
      case "remove" -> fields("existed", store.remove(remove(request)).join());
      case "cas" -> fields("swapped", store.compareAndSet(request.key, request.expect, request.replacement).join());
      default -> throw new IllegalArgumentException(request.op);
    };
  }

  private static Object call(Store store, Request request) {
    String key = request.key;
    var ttl = Duration.ofMillis(request.ttlMs);
    return switch (request.op) {
      case "get" -> fields("node", node(store.get(key)));
      case "put" -> store.put(put(request));
      case "remove" -> fields("existed", store.remove(remove(request)));
      case "mkdir" -> fields("created", store.mkdir(key));
      case "cas" -> fields("swapped", store.compareAndSet(key, request.expect, request.replacement));
      case "list" -> {
        var listing = Listing.of(key).pageSize(request.pageSize);
        yield fields("nodes", store.list(request.recursive ? listing.recursive() : listing).map(Driver::node).toList());
      }
      case "batch_put" -> fields("codes", store.batchPut(
          request.items.stream().map(item -> Map.entry(item.get(0), ByteString.copyFromUtf8(item.get(1)))).toList()));
      case "batch_get" -> fields("nodes", store.batchGet(request.keys).stream().map(Driver::node).toList());
      case "batch_remove" -> fields("codes", store.batchRemove(request.keys));
      case "txn" -> txn(store, request);
      case "register" -> {
        var registration = store.register(key, request.value, ttl);
        LOSSES.put(request.id, registration.lost());
        yield keep(request, registration);
      }
      case "lock" -> request.waitMs == null ? granted(request, store.async().lock(key, ttl).join())
          : store.tryLock(key, ttl, Duration.ofMillis(request.waitMs))
              .map(lock -> granted(request, lock)).orElse(fields("token", null));
      case "elect" -> granted(request, store.elect(key, request.value, ttl));
      case "leader" -> leader(store.leader(key));
      case "observe" -> keep(request, store.observe(key, leader -> send(request, "event", leader(leader))));
      case "cache" -> keep(request, store.cache(key));
      case "watch" -> {
        var watch = store.watch(key);
        watch.listen(event -> send(request, "event", event(event))).exceptionally(error -> {
          send(request, "event", describe(error));
          return null;
        });
        yield keep(request, watch);
      }
      default -> throw new IllegalArgumentException(request.op);
    };
  }

  private static Object txn(Store store, Request request) {
    var txn = new Txn().then(ops(request.then)).otherwise(ops(request.otherwise));
    for (var condition : request.conditions) {
      if (condition.value == null) {
        txn.ifUpdateIndex(condition.key, Relation.EQUAL, condition.updateIndex);
      } else {
        txn.ifValue(condition.key, Relation.EQUAL, condition.value);
      }
    }
    var result = store.txn(txn);
    return fields("succeeded", result.succeeded(), "nodes", result.nodes().stream().map(Driver::node).toList());
  }

  private static Op[] ops(List<Request> requests) {
    return requests.stream().map(request -> switch (request.op) {
      case "put" -> put(request);
      case "remove" -> remove(request);
      default -> Op.get(request.key);
    }).toArray(Op[]::new);
  }

  private static Op.Put put(Request request) {
    var put = Op.put(request.key, request.value);
    return request.expectIndex == null ? put : put.expectIndex(request.expectIndex);
  }

  private static Op.Remove remove(Request request) {
    return request.recursive ? Op.remove(request.key).recursive() : Op.remove(request.key);
  }

  private static Object keep(Request request, AutoCloseable object) {
    OBJECTS.put(request.id, object);
    return fields();
  }

  private static Object granted(Request request, Lock lock) {
    OBJECTS.put(request.id, lock);
    LOSSES.put(request.id, lock.lost());
    return fields("token", lock.token());
  }

  private static Object leader(Optional<Leader> leader) {
    return fields("value", leader.map(Leader::value).orElse(null));
  }

  private static Object node(Optional<Node> node) {
    return node.map(Driver::node).orElse(null);
  }

  private static Object node(Node node) {
    return fields("key", node.key(), "value", node.isDirectory() ? null : node.text(), "dir", node.isDirectory(),
        "temp", node.isTemporary(), "update_index", node.updateIndex());
  }

  private static Object event(Event event) {
    if (event instanceof Event.Change change) {
      return fields("kind", change.kind(), "key", change.key(), "index", change.index(),
          "value", change.kind() == Event.Kind.PUT ? change.text() : null, "prev_index", change.previousIndex());
    }
    return fields("kind", "RESYNC", "nodes", ((Event.Resync) event).nodes().stream().map(Driver::node).toList());
  }

  private static Object describe(Throwable thrown) {
    var error = thrown instanceof CompletionException ? thrown.getCause() : thrown;
    Object name = error instanceof RefusedException refusal ? refusal.code()
        : error instanceof DtkvException failure ? failure.reason() : "DRIVER";
    return fields("kind", "ERROR", "name", name, "unknown", error instanceof UnknownOutcomeException,
        "message", error.toString());
  }

  private static void send(Request request, String kind, Object body) {
    OUT.println(JSON.toJson(fields("id", request.id, kind, body)));
  }

  /** Like {@code Map.of}, but values can be null. */
  private static Object fields(Object... pairs) {
    var fields = new HashMap<Object, Object>();
    for (int at = 0; at < pairs.length; at += 2) {
      fields.put(pairs[at], pairs[at + 1]);
    }
    return fields;
  }
}
