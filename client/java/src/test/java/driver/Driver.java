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
import dev.dtkv.History;
import dev.dtkv.Keys;
import dev.dtkv.Leader;
import dev.dtkv.Listing;
import dev.dtkv.Lock;
import dev.dtkv.Moment;
import dev.dtkv.Node;
import dev.dtkv.Op;
import dev.dtkv.RefusedException;
import dev.dtkv.Registration;
import dev.dtkv.Secrets;
import dev.dtkv.Store;
import dev.dtkv.Txn;
import dev.dtkv.UnknownOutcomeException;
import dev.dtkv.Watch;
import dev.dtkv.v1.Compare.Relation;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.MethodDescriptor;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Executors;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Supplier;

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
      String path, boolean inMemory, boolean countCalls, String cursor, Long fromIndex, boolean report, String reason,
      Long atIndex, Long atMs) {}

  private record Connected(Client client, Store store, boolean isAsync, AtomicLong calls) implements AutoCloseable {
    @Override
    public void close() {
      client.close();
    }
  }

  private record Counter(AtomicLong calls) implements ClientInterceptor {
    @Override
    public <Q, R> ClientCall<Q, R> interceptCall(MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
      if (method.getType() == MethodDescriptor.MethodType.UNARY) {
        calls.incrementAndGet();
      }
      return next.newCall(method, options);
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
        boolean isBehind = !((Cache) object).isCurrent();
        ((Cache) object).snapshot().forEach((key, value) -> values.put(key, value.toStringUtf8()));
        return fields("values", values, "behind", isBehind);
      }
      case "calls" -> {
        return fields("count", ((Connected) object).calls.get());
      }
      case "set" -> {
        if (object instanceof Lock leadership) {
          leadership.proclaim(request.value);
        } else {
          ((Registration) object).set(request.value);
        }
      }
      case "path" -> {
        String key = Keys.pathToKey(request.path, "/");
        return fields("key", key, "path", Keys.keyToPath(key, "/"));
      }
      default -> {
        var connected = (Connected) object;
        var store = request.allowEmpty ? connected.store.withEmptyValues() : connected.store;
        store = request.guard == null ? store : store.withGuard((Lock) OBJECTS.get(request.guard));
        store = request.reason == null ? store : store.withReason(request.reason);
        return connected.isAsync ? callAsync(store.async(), request) : call(store, request);
      }
    }
    return fields();
  }

  private static Connected connect(Request request) throws IOException {
    var builder = Client.builder().addresses(request.addresses.toArray(String[]::new)).gzip(request.gzip)
        .timeout(Duration.ofMillis(request.timeoutMs));
    var directory = request.credentials == null ? null : Path.of(request.credentials);
    if (request.inMemory) {
      var secrets = new Secrets().withCa(read(directory, "ca.crt")).withToken(read(directory, "token"))
          .withCertificate(read(directory, "tls.crt"), read(directory, "tls.key"));
      builder.secrets(() -> secrets);
    } else {
      builder.credentials(directory);
    }
    var calls = new AtomicLong();
    var client = (request.countCalls ? builder.interceptors(new Counter(calls)) : builder).connect();
    var store = request.keyspace == null ? client.group(request.group) : client.keyspace(request.keyspace);
    return new Connected(client, store.withCreateParents(), request.async, calls);
  }

  private static String read(Path directory, String name) throws IOException {
    return Files.exists(directory.resolve(name)) ? Files.readString(directory.resolve(name)) : "";
  }

  private static Object callAsync(AsyncStore store, Request request) {
    return switch (request.op) {
      case "get" -> fields("node", node(
          moment(request).map(at -> store.getAt(request.key, at)).orElseGet(() -> store.get(request.key)).join()));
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
      case "get" ->
          fields("node", node(moment(request).map(at -> store.getAt(key, at)).orElseGet(() -> store.get(key))));
      case "put" -> store.put(put(request));
      case "remove" -> fields("existed", store.remove(remove(request)));
      case "mkdir" -> fields("created", store.mkdir(key));
      case "cas" -> fields("swapped", store.compareAndSet(key, request.expect, request.replacement));
      case "list" -> list(store, request);
      case "history" -> history(store, request);
      case "batch_put" -> codes(() -> store.batchPut(
          request.items.stream().map(item -> Map.entry(item.get(0), ByteString.copyFromUtf8(item.get(1)))).toList()));
      case "batch_get" -> fields("nodes", store.batchGet(request.keys).stream().map(Driver::node).toList());
      case "batch_remove" -> codes(() -> store.batchRemove(request.keys));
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
      case "cache" -> keep(request, cache(store, request));
      case "watch" -> keep(request, watch(store, request));
      default -> throw new IllegalArgumentException(request.op);
    };
  }

  private static Optional<Moment> moment(Request request) {
    var time = Optional.ofNullable(request.atMs).map(Instant::ofEpochMilli).map(Moment::atTime);
    return time.or(() -> Optional.ofNullable(request.atIndex).map(Moment::atIndex));
  }

  private static Object list(Store store, Request request) {
    var children = Listing.of(request.key).pageSize(request.pageSize);
    var listing = request.recursive ? children.recursive() : children;
    var nodes = moment(request).map(at -> store.listAt(listing, at)).orElseGet(() -> store.list(listing));
    return fields("nodes", nodes.map(Driver::node).toList());
  }

  private static Object history(Store store, Request request) {
    var history = History.of(request.key).pageSize(request.pageSize);
    var changes = store.history(request.recursive ? history.recursive() : history).map(change -> fields(
        "key", change.key(), "index", change.index(), "time_ms", change.time().toEpochMilli(),
        "identity", change.author().identity(), "reason", change.reason(),
        "before", change.before().text().orElse(null), "after", change.after().text().orElse(null)));
    return fields("changes", changes.toList());
  }

  private static Cache cache(Store store, Request request) {
    var cache = store.cache(request.key);
    if (request.report) {
      cache.onChange(() -> {
        var values = cache.snapshot().values();
        send(request, "event", fields("count", values.size(), "distinct", Set.copyOf(values).size()));
      });
    }
    return cache;
  }

  private static Watch watch(Store store, Request request) {
    var watch = request.cursor != null ? store.watchFrom(request.key, request.cursor)
        : request.fromIndex != null ? store.watchFrom(request.key, request.fromIndex) : store.watch(request.key);
    watch.listen(event -> send(request, "event", event(event, watch.cursor()))).exceptionally(error -> {
      send(request, "event", describe(error));
      return null;
    });
    return watch;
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

  private static Object event(Event event, String cursor) {
    if (event instanceof Event.Change change) {
      return fields("kind", change.kind(), "key", change.key(), "index", change.index(),
          "value", change.kind() == Event.Kind.PUT ? change.text() : null, "prev_index", change.previousIndex(),
          "cursor", cursor);
    }
    var nodes = ((Event.Resync) event).nodes().stream().map(Driver::node).toList();
    return fields("kind", "RESYNC", "nodes", nodes, "cursor", cursor);
  }

  private static Object codes(Supplier<Object> batch) {
    try {
      return fields("codes", batch.get(), "failed", null);
    } catch (DtkvException error) {
      var codes = error.results().stream().map(result -> result.code().orElseThrow(() -> error)).toList();
      return fields("codes", codes, "failed", describe(error));
    }
  }

  private static Object describe(Throwable thrown) {
    var error = thrown instanceof CompletionException ? thrown.getCause() : thrown;
    Object name = error instanceof RefusedException refusal ? refusal.code()
        : error instanceof DtkvException failure ? failure.reason()
        : error instanceof IllegalArgumentException ? "INVALID_ARGUMENT" : "DRIVER";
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
