package example;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.AdminGrpc;
import dev.dtkv.v1.WhoAmIRequest;
import io.grpc.CallCredentials;
import io.grpc.Channel;
import io.grpc.ChannelCredentials;
import io.grpc.CompositeChannelCredentials;
import io.grpc.Deadline;
import io.grpc.InsecureChannelCredentials;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.TlsChannelCredentials;
import java.io.File;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.UUID;
import java.util.concurrent.Executor;

/** TLS and a token from the directory DTKV_CREDENTIALS. Without it, connections are plaintext. */
final class Credentials extends CallCredentials {
  private static final String DIRECTORY = System.getenv().getOrDefault("DTKV_CREDENTIALS", "");
  private static final Path TOKEN = Path.of(DIRECTORY, "token");
  private static final boolean HAS_TOKEN = !DIRECTORY.isEmpty() && Files.exists(TOKEN);
  private static final Metadata.Key<String> AUTHORIZATION =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

  private Credentials() {}

  static ChannelCredentials load() {
    if (DIRECTORY.isEmpty()) {
      return InsecureChannelCredentials.create();
    }
    try {
      var tls = TlsChannelCredentials.newBuilder().trustManager(new File(DIRECTORY, "ca.crt")).build();
      return HAS_TOKEN ? CompositeChannelCredentials.create(tls, new Credentials()) : tls;
    } catch (IOException error) {
      throw new UncheckedIOException("cannot read DTKV_CREDENTIALS", error);
    }
  }

  /** A random UUID. With a token, it begins with the prefix that ties it to our identity. */
  static ByteString newClientId(Channel channel, Deadline deadline) {
    var id = ByteString.fromHex(UUID.randomUUID().toString().replace("-", ""));
    if (!HAS_TOKEN) {
      return id;
    }
    var admin = AdminGrpc.newBlockingStub(channel).withDeadline(deadline);
    var prefix = admin.whoAmI(WhoAmIRequest.getDefaultInstance()).getOwnerPrefix();
    return prefix.concat(id.substring(prefix.size()));
  }

  /** Reads the token for each call, because Kubernetes replaces it while the program runs. */
  @Override
  public void applyRequestMetadata(RequestInfo request, Executor executor, MetadataApplier applier) {
    executor.execute(() -> {
      try {
        var metadata = new Metadata();
        metadata.put(AUTHORIZATION, "Bearer " + Files.readString(TOKEN).strip());
        applier.apply(metadata);
      } catch (IOException error) {
        applier.fail(Status.UNAUTHENTICATED.withDescription("cannot read " + TOKEN).withCause(error));
      }
    });
  }
}
