package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.AdminGrpc;
import dev.dtkv.v1.WhoAmIRequest;
import io.grpc.ClientInterceptor;
import io.grpc.ManagedChannelBuilder;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** A connection to a cluster. It is safe for all threads; a process needs only one. */
public final class Client implements AutoCloseable {
  final Connection connection;
  final String label;
  private final long timeout;
  private final ByteString ownerPrefix;
  private final Map<String, Store> stores = new ConcurrentHashMap<>();
  private final Map<Object, Supplier<CompletableFuture<?>>> resources = new ConcurrentHashMap<>();
  private volatile boolean isClosed;

  private Client(Builder builder) {
    var addresses = Address.parseAll(builder.addresses);
    connection = new Connection(addresses, builder.credentials, builder.gzip, builder.channel);
    label = builder.label;
    timeout = builder.timeout;
    try {
      var call = new Call(connection, new Search(connection), Map.of(), timeout);
      var identity = call.send(AdminGrpc.getWhoAmIMethod(), WhoAmIRequest.getDefaultInstance());
      ownerPrefix = Tasks.await(identity).getOwnerPrefix();
    } catch (Throwable error) {
      connection.close();
      throw error;
    }
  }

  /** Connects to one of these addresses or, without any, to those in {@code DTKV_ENDPOINTS}. */
  public static Client connect(String... addresses) {
    return builder().addresses(addresses).connect();
  }

  /** Starts from {@code DTKV_ENDPOINTS} and {@code DTKV_CREDENTIALS}. */
  public static Builder builder() {
    return new Builder();
  }

  /**
   * The keyspace {@code DTKV_KEYSPACE}, or else the group {@code DTKV_GROUP}.
   *
   * @throws IllegalStateException if neither is set
   */
  public Store store() {
    return variable("DTKV_KEYSPACE").map(this::keyspace)
        .or(() -> variable("DTKV_GROUP").map(Integer::parseUnsignedInt).map(this::group))
        .orElseThrow(() -> new IllegalStateException("no keyspace or group is named; set DTKV_KEYSPACE, or DTKV_GROUP "
            + "for a numbered group (up to 0.26.0, the default was group 1)"));
  }

  /** The keyspace with this name. The first call finds out whether it exists. */
  public Store keyspace(String name) {
    if (!name.matches("[a-z0-9.-]{1,128}")) {
      throw new IllegalArgumentException("a keyspace is named by 1 to 128 of a-z, 0-9, - and ., not '" + name + "'");
    }
    return open(name, 0);
  }

  /** The numbered group with this id. */
  public Store group(int id) {
    return open("", id);
  }

  private Store open(String keyspace, int group) {
    return stores.computeIfAbsent(
        keyspace + "/" + group, name -> new Store(new Settings(new Target(this, keyspace, group), timeout)));
  }

  /** Closes the client when the JVM shuts down, for example on SIGTERM. */
  public Client closeOnExit() {
    Runtime.getRuntime().addShutdownHook(new Thread(this::close, "dtkv-exit"));
    return this;
  }

  /** Whether {@link #close} has been called. */
  public boolean isClosed() {
    return isClosed;
  }

  /** Releases all locks and registrations, ends all watches and caches, and fails the calls that are under way. */
  @Override
  public synchronized void close() {
    isClosed = true;
    resources.values().stream().map(Supplier::get).toList().forEach(CompletableFuture::join);
    connection.close();
  }

  void adopt(Object resource, Supplier<CompletableFuture<?>> close) {
    resources.put(resource, close);
    if (isClosed) {
      forget(resource);
      throw DidNotHappenException.closed();
    }
  }

  void forget(Object resource) {
    resources.remove(resource);
  }

  ByteString newId() {
    var random = ByteString.fromHex(UUID.randomUUID().toString().replace("-", ""));
    return ownerPrefix.concat(random.substring(ownerPrefix.size()));
  }

  private static Optional<String> variable(String name) {
    return Optional.ofNullable(System.getenv(name)).filter(value -> !value.isEmpty());
  }

  /** The options of a client. */
  public static final class Builder {
    private static final Path MOUNTED = Path.of("/var/run/secrets/dtkv");

    private List<String> addresses = List.of(
        variable("DTKV_ADDRESS").or(() -> variable("DTKV_ENDPOINTS")).orElse("127.0.0.1:9332").split(",", -1));
    private Credentials.Source credentials = Credentials.Source.directory(
        variable("DTKV_CREDENTIALS").map(Path::of).orElseGet(() -> Files.isDirectory(MOUNTED) ? MOUNTED : null));
    private Consumer<ManagedChannelBuilder<?>> channel = builder -> {};
    private long timeout = 60_000;
    private String label = "";
    private boolean gzip;

    private Builder() {}

    /**
     * Nodes or a Service, as {@code HOST:PORT}. The client moves to the next address when one fails. After
     * {@code http://} it uses no TLS, and after {@code https://} it needs a CA.
     */
    public Builder addresses(String... addresses) {
      this.addresses = addresses.length == 0 ? this.addresses : List.of(addresses);
      return this;
    }

    /** The directory with {@code ca.crt}, and {@code token} or {@code tls.crt} and {@code tls.key}; null for none. */
    public Builder credentials(Path directory) {
      credentials = Credentials.Source.directory(directory);
      return this;
    }

    /**
     * Credentials from memory, instead of a directory. The client asks for them about once a second while it makes
     * calls, so the supplier must return at once. If it throws later, the client keeps the previous ones.
     */
    public Builder secrets(Supplier<Secrets> secrets) {
      credentials = Credentials.Source.memory(Objects.requireNonNull(secrets));
      return this;
    }

    /** Adds interceptors, which see each attempt of a call and must not block. As in gRPC, the last one runs first. */
    public Builder interceptors(ClientInterceptor... interceptors) {
      var copy = List.of(interceptors);
      return channel(builder -> builder.intercept(copy));
    }

    /** Adds a step that sets options of gRPC. It runs for each new channel, after the library has set its own. */
    public Builder channel(Consumer<ManagedChannelBuilder<?>> customizer) {
      channel = channel.andThen(customizer);
      return this;
    }

    /** The limit for connecting, and for each call with all its retries. The default is a minute. */
    public Builder timeout(Duration timeout) {
      this.timeout = Settings.timeout(timeout);
      return this;
    }

    /** The name that readers see beside this client's registrations and locks. */
    public Builder label(String label) {
      this.label = Objects.requireNonNull(label);
      return this;
    }

    /** Whether to compress requests. */
    public Builder gzip(boolean gzip) {
      this.gzip = gzip;
      return this;
    }

    /** Returns once a node has accepted the credentials. */
    public Client connect() {
      return new Client(this);
    }
  }
}
