package dev.dtkv;

import dev.dtkv.v1.AdminGrpc;
import dev.dtkv.v1.GetKeyspaceRequest;
import dev.dtkv.v1.Keyspace;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.WhoAmIRequest;
import dev.dtkv.v1.WhoAmIResponse;
import io.grpc.Server;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;

/** Gives each test a client of a server whose answers the subclass chooses. */
abstract class WithFakeNode {
  Client client;
  private Server server;

  abstract KvGrpc.KvImplBase kv();

  @BeforeEach
  void start() throws IOException {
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
