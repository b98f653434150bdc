package dev.dtkv;

import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import dev.dtkv.v1.Failure;
import dev.dtkv.v1.Failure.Reason;
import io.grpc.Attributes;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.ClientStreamTracer;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.protobuf.StatusProto;
import java.lang.System.Logger.Level;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/** One gRPC call: a request, and its responses or the reason why there are none. */
final class Attempt<Q, R> extends ClientCall.Listener<R> {
  private static final Metadata.Key<String> CLUSTER_ID = header("dtkv-cluster-id");
  private static final Metadata.Key<String> RESTORED_FROM = header("dtkv-restored-from");
  private static final Set<Reason> TRANSIENT = Set.of(Reason.NOT_LEADER, Reason.GROUP_NOT_READY, Reason.OVERLOADED,
      Reason.STOPPING, Reason.TIMEOUT, Reason.UNAUTHENTICATED, Reason.CLUSTER_MISMATCH);

  /** Completes after the last response, also if the call has succeeded. */
  final CompletableFuture<Failure> ended = new CompletableFuture<>();
  final Link link;
  private final Connection connection;
  private final MethodDescriptor<Q, R> method;
  private final Consumer<R> receiver;
  private ClientCall<Q, R> call;
  private volatile boolean wasSent;

  Attempt(Connection connection, Link link, MethodDescriptor<Q, R> method, Consumer<R> receiver) {
    this.connection = connection;
    this.link = link;
    this.method = method;
    this.receiver = receiver;
  }

  static boolean isTransient(Reason reason) {
    return TRANSIENT.contains(reason);
  }

  /**
   * Whether the node is at its connection limit, so that another may serve the call at once. All releases use this
   * text.
   */
  static boolean isConnectionLimit(Failure failure) {
    return failure.getReason() == Reason.OVERLOADED
        && failure.getMessage().contains("client connections, which is its limit");
  }

  /** Whether the failure is permanent on this node, but another node may succeed. */
  static boolean blamesNode(Reason reason) {
    return reason == Reason.INTERNAL || reason == Reason.GROUP_NOT_FOUND;
  }

  private static Metadata.Key<String> header(String name) {
    return Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER);
  }

  void send(Q request, Map<String, String> headers, CallOptions options) {
    var metadata = new Metadata();
    headers.forEach((name, value) -> metadata.put(header(name), value));
    Optional.ofNullable(connection.clusterId.get()).ifPresent(id -> metadata.put(CLUSTER_ID, id));
    if (!link.credentials.token().isEmpty()) {
      metadata.put(header("authorization"), "Bearer " + link.credentials.token());
    }
    // Detach from the gRPC request that the calling thread may be serving: a watch or a release must outlive it.
    Context.ROOT.run(() -> {
      var started = link.channel.newCall(
          method, options.withCompression(connection.gzip ? "gzip" : null).withStreamTracerFactory(new Tracer()));
      call = started;
      started.start(this, metadata);
      started.request(2);
      started.sendMessage(request);
      started.halfClose();
    });
    connection.openStreams.incrementAndGet();
    ended.whenComplete((failure, error) -> connection.openStreams.decrementAndGet());
  }

  void requestNext() {
    call.request(1);
  }

  synchronized void cancel() {
    call.cancel("the stream is closed", null);
  }

  void leaveNode(Failure failure) {
    connection.leave(link, failure.getMessage());
  }

  @Override
  public void onHeaders(Metadata headers) {
    connection.followCluster(headers.get(CLUSTER_ID), headers.get(RESTORED_FROM));
  }

  @Override
  public void onMessage(R response) {
    link.recordAnswer();
    connection.knownMethods.add(method);
    receiver.accept(response);
  }

  @Override
  public void onClose(Status status, Metadata trailers) {
    ended.complete(fromNode(status, trailers).orElseGet(() -> fromTransport(status)));
  }

  private static Optional<Failure> fromNode(Status status, Metadata trailers) {
    try {
      for (Any detail : StatusProto.fromStatusAndTrailers(status, trailers).getDetailsList()) {
        if (detail.is(Failure.class)) {
          return Optional.of(detail.unpack(Failure.class));
        }
      }
    } catch (InvalidProtocolBufferException | IllegalArgumentException damaged) {
      Tasks.LOG.log(Level.DEBUG, "ignoring damaged error details", damaged);
    }
    return Optional.empty();
  }

  private Failure fromTransport(Status status) {
    var message = new StringBuilder("no answer from ").append(link.address);
    message.append(": ").append(Objects.requireNonNullElse(status.getDescription(), status.getCode()));
    for (var cause = status.getCause(); cause != null; cause = cause.getCause()) {
      message.append(cause.getCause() == null ? ": " + cause.getMessage() : "");
    }
    var reason = switch (status.getCode()) {
      case RESOURCE_EXHAUSTED, OUT_OF_RANGE -> Reason.INVALID_ARGUMENT;
      case UNIMPLEMENTED -> connection.knownMethods.contains(method) ? Reason.TIMEOUT : Reason.INVALID_ARGUMENT;
      // The caller sees this only once its time is up.
      default -> Reason.TIMEOUT;
    };
    return Failure.newBuilder().setReason(reason).setMessage(message.toString())
        .setOutcomeUnknown(wasSent && status.getCode() != Status.Code.UNIMPLEMENTED).build();
  }

  /** Records whether the request got a stream. If it did not, its failure is definite. */
  private final class Tracer extends ClientStreamTracer.Factory {
    @Override
    public ClientStreamTracer newClientStreamTracer(ClientStreamTracer.StreamInfo info, Metadata headers) {
      return new ClientStreamTracer() {
        @Override
        public void streamCreated(Attributes transport, Metadata sent) {
          wasSent = true;
        }
      };
    }
  }
}
