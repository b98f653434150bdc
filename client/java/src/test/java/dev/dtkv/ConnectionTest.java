package dev.dtkv;

import static java.nio.charset.StandardCharsets.US_ASCII;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.dtkv.v1.AdminGrpc;
import dev.dtkv.v1.WhoAmIRequest;
import dev.dtkv.v1.WhoAmIResponse;
import io.grpc.InsecureServerCredentials;
import io.grpc.Server;
import io.grpc.ServerCredentials;
import io.grpc.TlsServerCredentials;
import io.grpc.netty.shaded.io.grpc.netty.NettyServerBuilder;
import io.grpc.stub.StreamObserver;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.nio.file.Path;
import java.security.KeyStore;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Base64;
import java.util.HexFormat;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Names and certificates that a cluster on loopback does not have. The file src/test/hosts has the names. */
@Timeout(300)
class ConnectionTest {
  private static Identity node;
  private static Identity stranger;

  private final List<Server> servers = new ArrayList<>();
  private final List<String> asked = new CopyOnWriteArrayList<>();

  private record Identity(String certificate, String key) {}

  @BeforeAll
  static void issue(@TempDir Path directory) throws Exception {
    node = selfSigned(directory.resolve("node"));
    stranger = selfSigned(directory.resolve("stranger"));
  }

  @AfterEach
  void stop() {
    servers.forEach(Server::shutdownNow);
  }

  @Test
  void eachNewConnectionBeginsWithAnotherAddressOfTheName() throws IOException {
    int port = serve("127.0.0.11", 0, InsecureServerCredentials.create());
    serve("127.0.0.12", port, InsecureServerCredentials.create());
    serve("127.0.0.13", port, InsecureServerCredentials.create());
    try (var client = Client.builder().addresses("nodes.test:" + port).credentials(null).connect()) {
      for (int failures = 0; failures < 2; failures++) {
        client.connection.leave(client.connection.link(), "it hangs");
        ask(client);
      }
    }
    assertEquals(3, Set.copyOf(asked).size(), asked.toString());
  }

  @Test
  void hostWithAnUnderscoreWorksAndIsVerified() throws IOException {
    int plain = serve("127.0.0.1", 0, InsecureServerCredentials.create());
    Client.builder().addresses("shop_store_1:" + plain).credentials(null).connect().close();
    int port = serveTls();
    connect("shop_store_1:" + port, node).close();
    assertRefused("is not for shop_store_2", "shop_store_2:" + port, node);
    assertRefused("no answer", "shop_store_1:" + port, stranger);
    assertRefused("no answer", "localhost:" + port, node);
  }

  @Test
  void damagedOrHalfRenewedCredentialsKeepTheConnection() throws Exception {
    var good = new Secrets().withCa(node.certificate).withCertificate(node.certificate, node.key);
    var current = new AtomicReference<>(good);
    try (var client = Client.builder().addresses("shop_store_1:" + serveTls()).secrets(current::get).connect()) {
      var link = client.connection.link();
      var cut = good.withCa(node.certificate.substring(0, 200));
      for (var damaged : List.of(cut, good.withCertificate(stranger.certificate, node.key))) {
        current.set(damaged);
        // The client polls for new credentials once a second.
        Thread.sleep(1_010);
        assertSame(link, client.connection.link());
      }
      current.set(good.withCertificate(stranger.certificate, stranger.key));
      Thread.sleep(1_010);
      assertNotSame(link, client.connection.link());
      ask(client);
    }
  }

  private static void assertRefused(String message, String address, Identity authority) {
    var secrets = new Secrets().withCa(authority.certificate);
    var builder = Client.builder().addresses(address).secrets(() -> secrets).timeout(Duration.ofSeconds(1));
    var error = assertThrows(DidNotHappenException.class, builder::connect);
    // On a slow machine, the time may end before the first handshake.
    assertTrue(error.getMessage().contains(message) || error.getMessage().contains("deadline"), error.getMessage());
  }

  private static Client connect(String address, Identity authority) {
    return Client.builder().addresses(address).secrets(() -> new Secrets().withCa(authority.certificate)).connect();
  }

  private static void ask(Client client) {
    var call = new Target(client, "", 1).call(Map.of(), 60_000);
    Tasks.await(call.send(AdminGrpc.getWhoAmIMethod(), WhoAmIRequest.getDefaultInstance()));
  }

  private int serveTls() throws IOException {
    return serve("127.0.0.1", 0, TlsServerCredentials.create(Pem.input(node.certificate), Pem.input(node.key)));
  }

  private int serve(String host, int port, ServerCredentials credentials) throws IOException {
    var admin = new AdminGrpc.AdminImplBase() {
      @Override
      public void whoAmI(WhoAmIRequest request, StreamObserver<WhoAmIResponse> caller) {
        asked.add(host);
        caller.onNext(WhoAmIResponse.getDefaultInstance());
        caller.onCompleted();
      }
    };
    var address = new InetSocketAddress(host, port);
    var server = NettyServerBuilder.forAddress(address, credentials).addService(admin).build().start();
    servers.add(server);
    return server.getPort();
  }

  /** For the host shop_store_1, which keytool takes only as the bytes of the extension. */
  private static Identity selfSigned(Path file) throws Exception {
    String names = "2.5.29.17=300e820c" + HexFormat.of().formatHex("shop_store_1".getBytes(US_ASCII));
    var keytool = new ProcessBuilder(System.getProperty("java.home") + "/bin/keytool", "-genkeypair", "-keyalg", "EC",
        "-alias", "key", "-dname", "CN=test", "-ext", names, "-keystore", file.toString(), "-storepass", "password");
    assertEquals(0, keytool.start().waitFor());
    var store = KeyStore.getInstance(file.toFile(), "password".toCharArray());
    return new Identity(pem("CERTIFICATE", store.getCertificate("key").getEncoded()),
        pem("PRIVATE KEY", store.getKey("key", "password".toCharArray()).getEncoded()));
  }

  private static String pem(String kind, byte[] bytes) {
    String base64 = Base64.getMimeEncoder().encodeToString(bytes);
    return "-----BEGIN " + kind + "-----\n" + base64 + "\n-----END " + kind + "-----\n";
  }
}
