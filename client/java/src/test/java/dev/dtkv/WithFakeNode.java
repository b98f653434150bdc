package dev.dtkv;

import com.google.protobuf.Any;
import dev.dtkv.v1.AdminGrpc;
import dev.dtkv.v1.Failure;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.GetKeyspaceRequest;
import dev.dtkv.v1.Keyspace;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.WhoAmIRequest;
import dev.dtkv.v1.WhoAmIResponse;
import io.grpc.Server;
import io.grpc.Status;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.protobuf.StatusProto;
import io.grpc.stub.ServerCallStreamObserver;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.function.BooleanSupplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;

/** Gives each test a client of a server whose answers the subclass chooses. */
abstract class WithFakeNode {
  Client client;
  private Server server;

  abstract KvGrpc.KvImplBase kv();

  @BeforeEach
  void start() throws IOException {
    // On a slow machine, loading the descriptors could use up the time of an attempt.
    Any.pack(Failure.getDefaultInstance());
    server = NettyServerBuilder.forAddress(new InetSocketAddress("127.0.0.1", 0))
        .addService(kv()).addService(new Admin()).build().start();
    client = builder().connect();
  }

  @AfterEach
  void stop() {
    client.close();
    server.shutdownNow();
  }

  Client.Builder builder() {
    return Client.builder().addresses("127.0.0.1:" + server.getPort()).credentials(null);
  }

  static <T> void reply(StreamObserver<T> caller, T response) {
    caller.onNext(response);
    caller.onCompleted();
  }

  static void fail(StreamObserver<?> caller, Reason reason) {
    fail(caller, Failure.newBuilder().setReason(reason).setOutcomeUnknown(reason == Reason.TIMEOUT));
  }

  static void fail(StreamObserver<?> caller, Failure.Builder failure) {
    caller.onError(StatusProto.toStatusException(com.google.rpc.Status.newBuilder()
        .setCode(Status.Code.UNAVAILABLE.value()).addDetails(Any.pack(failure.build())).build()));
  }

  /** With a handler, a response to a cancelled call does not throw. */
  static <T> StreamObserver<T> ignoringCancellation(StreamObserver<T> caller) {
    ((ServerCallStreamObserver<T>) caller).setOnCancelHandler(() -> {});
    return caller;
  }

  static void waitUntil(BooleanSupplier condition) throws InterruptedException {
    while (!condition.getAsBoolean()) {
      Thread.sleep(10);
    }
  }

  private static final class Admin extends AdminGrpc.AdminImplBase {
    @Override
    public void whoAmI(WhoAmIRequest request, StreamObserver<WhoAmIResponse> caller) {
      reply(caller, WhoAmIResponse.getDefaultInstance());
    }

    @Override
    public void getKeyspace(GetKeyspaceRequest request, StreamObserver<Keyspace> caller) {
      reply(caller, Keyspace.newBuilder().setPartitionDepth(1).build());
    }
  }
}
