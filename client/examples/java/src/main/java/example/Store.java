package example;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Failure;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.KvGrpc.KvBlockingStub;
import dev.dtkv.v1.Session;
import io.grpc.Deadline;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.Metadata;
import io.grpc.StatusRuntimeException;
import io.grpc.stub.MetadataUtils;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.function.BiFunction;
import java.util.function.Function;

/** A client of one keyspace or group that retries calls and numbers writes. Give each thread its own. */
final class Store implements AutoCloseable {
  private static final String KEYSPACE = System.getenv().getOrDefault("DTKV_KEYSPACE", "");
  // A call names a keyspace in its metadata, or else a numbered group in its request.
  static final int GROUP =
      KEYSPACE.isEmpty() ? Integer.parseUnsignedInt(System.getenv().getOrDefault("DTKV_GROUP", "1")) : 0;
  private static final String ADDRESS = System.getenv().getOrDefault("DTKV_ADDRESS", "127.0.0.1:9332");
  private static final int ATTEMPT_SECONDS = 3;
  private static final int RETRY_SECONDS = 60;

  private final ByteString clientId;
  private long sequence;
  private ManagedChannel channel = connect();

  Store() throws InterruptedException {
    clientId = read(kv -> Credentials.newClientId(channel, kv.getCallOptions().getDeadline()));
  }

  private static ManagedChannel connect() {
    return Grpc.newChannelBuilder(ADDRESS, Credentials.load())
        // Pings end a watch whose node has vanished.
        .keepAliveTime(10, TimeUnit.SECONDS)
        .keepAliveTimeout(ATTEMPT_SECONDS, TimeUnit.SECONDS)
        .build();
  }

  KvBlockingStub kv() {
    var metadata = new Metadata();
    if (!KEYSPACE.isEmpty()) {
      metadata.put(Metadata.Key.of("dtkv-keyspace", Metadata.ASCII_STRING_MARSHALLER), KEYSPACE);
    }
    return KvGrpc.newBlockingStub(channel).withInterceptors(MetadataUtils.newAttachHeadersInterceptor(metadata));
  }

  <T> T read(Function<KvBlockingStub, T> call) throws InterruptedException {
    return retry((kv, isRetry) -> call.apply(kv));
  }

  /** Applies the write once, however often it is sent. After an exception, the outcome is unknown. */
  <T> T write(BiFunction<KvBlockingStub, Session, T> call) throws InterruptedException {
    sequence++;
    var session = Session.newBuilder()
        .setClientId(clientId)
        .setSequence(sequence)
        .setAcknowledgedBelow(sequence);
    return retry((kv, isRetry) -> call.apply(kv, session.setRetry(isRetry).build()));
  }

  private <T> T retry(BiFunction<KvBlockingStub, Boolean, T> attempt) throws InterruptedException {
    var deadline = Deadline.after(RETRY_SECONDS, TimeUnit.SECONDS);
    for (boolean isRetry = false; ; isRetry = true) {
      try {
        return attempt.apply(kv().withDeadlineAfter(ATTEMPT_SECONDS, TimeUnit.SECONDS), isRetry);
      } catch (StatusRuntimeException error) {
        if (deadline.isExpired()) {
          throw error;
        }
        recover(error);
      }
    }
  }

  /** Prepares the next attempt, or throws if it cannot succeed. */
  void recover(StatusRuntimeException error) throws InterruptedException {
    if (!Errors.isTransient(error)) {
      throw new IllegalStateException(Errors.describe(error), error);
    }
    int requested = Errors.failureOf(error).map(Failure::getRetryAfterMs).orElse(0);
    Thread.sleep(ThreadLocalRandom.current().nextLong(50, 250) + requested);
    System.err.println("retrying after " + Errors.describe(error));
    // A Service chooses a node for each connection, so only a new one gets away from a broken node.
    channel.shutdownNow();
    channel = connect();
  }

  @Override
  public void close() {
    channel.shutdownNow();
  }
}
