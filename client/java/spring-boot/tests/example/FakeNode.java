package example;

import com.google.protobuf.Any;
import com.google.protobuf.ByteString;
import dev.dtkv.v1.AdminGrpc;
import dev.dtkv.v1.EventKind;
import dev.dtkv.v1.Failure;
import dev.dtkv.v1.GetRequest;
import dev.dtkv.v1.GetResponse;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.ListRequest;
import dev.dtkv.v1.ListResponse;
import dev.dtkv.v1.Node;
import dev.dtkv.v1.WatchCursor;
import dev.dtkv.v1.WatchEventsRequest;
import dev.dtkv.v1.WatchEventsResponse;
import dev.dtkv.v1.WatchedEvent;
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
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.TreeMap;
import java.util.function.Predicate;

/** A node with numbered groups in memory, which serves listings and watches. */
final class FakeNode implements AutoCloseable {
  // Stands for a removal in the log.
  private static final String REMOVED = "\0";

  private final Server server;
  // The index of a write is its position plus one.
  private final List<Write> log = new ArrayList<>();
  private final Map<StreamObserver<WatchEventsResponse>, WatchEventsRequest> watches = new HashMap<>();
  private Predicate<String> isForbidden = key -> false;
  private Failure.Reason reason = Failure.Reason.FORBIDDEN;

  private record Write(int group, Map<String, String> values) {}

  FakeNode() throws IOException {
    var address = new InetSocketAddress("127.0.0.1", 0);
    server = NettyServerBuilder.forAddress(address).addService(new Kv()).addService(new Admin()).build().start();
  }

  String address() {
    return "127.0.0.1:" + server.getPort();
  }

  /** Puts all values in one write. */
  synchronized void write(int group, Map<String, String> values) {
    log.add(new Write(group, values));
    watches.forEach((stream, request) -> stream.onNext(changes(request, log.size())));
  }

  void remove(int group, String key) {
    write(group, Map.of(key, REMOVED));
  }

  /** Refuses to read the directories that match, and ends their watches. */
  void forbid(Predicate<String> directories) {
    fail(directories, Failure.Reason.FORBIDDEN);
  }

  /** Like {@link #forbid}, with any reason. */
  synchronized void fail(Predicate<String> directories, Failure.Reason cause) {
    reason = cause;
    isForbidden = directories;
    watches.entrySet().removeIf(watch -> refuses(watch.getValue().getKeysList(), watch.getKey()));
  }

  private boolean refuses(List<ByteString> keys, StreamObserver<?> caller) {
    if (keys.stream().map(ByteString::toStringUtf8).noneMatch(isForbidden)) {
      return false;
    }
    var failure = Failure.newBuilder().setReason(reason).build();
    var code = reason == Failure.Reason.FORBIDDEN ? Status.Code.PERMISSION_DENIED : Status.Code.UNAVAILABLE;
    caller.onError(StatusProto.toStatusException(com.google.rpc.Status.newBuilder()
        .setCode(code.value()).addDetails(Any.pack(failure)).build()));
    return true;
  }

  private WatchEventsResponse changes(WatchEventsRequest request, long from) {
    var response = WatchEventsResponse.newBuilder().setProgressIntervalMs(600_000);
    for (long index = from; index <= log.size(); index++) {
      var values = valuesBelow(log.get((int) index - 1), request.getGroupId(), request.getKeysList());
      int left = values.size();
      for (var value : values.entrySet()) {
        var kind = value.getValue().equals(REMOVED) ? EventKind.EVENT_REMOVE : EventKind.EVENT_PUT;
        response.addEvents(WatchedEvent.newBuilder().setKind(kind).setIndex(index).setMore(--left > 0)
            .setKey(ByteString.copyFromUtf8(value.getKey())).setValue(ByteString.copyFromUtf8(value.getValue())));
      }
    }
    return response.setCursor(WatchCursor.newBuilder().setIndex(log.size() + 1)).build();
  }

  private static Map<String, String> valuesBelow(Write write, int group, List<ByteString> directories) {
    var values = new TreeMap<>(write.group == group ? write.values : Map.of());
    values.keySet().removeIf(key -> directories.stream().noneMatch(it -> key.startsWith(it.toStringUtf8() + ".")));
    return values;
  }

  private synchronized void answerListing(ListRequest request, StreamObserver<ListResponse> caller) {
    var keys = List.of(request.getKey());
    if (refuses(keys, caller)) {
      return;
    }
    var values = new TreeMap<String, String>();
    log.forEach(write -> values.putAll(valuesBelow(write, request.getGroupId(), keys)));
    values.values().removeIf(REMOVED::equals);
    var response = ListResponse.newBuilder().setIndex(log.size());
    values.forEach((key, value) -> response.addNodes(
        Node.newBuilder().setKey(ByteString.copyFromUtf8(key)).setValue(ByteString.copyFromUtf8(value))));
    reply(caller, response.build());
  }

  private synchronized void openWatch(WatchEventsRequest request, StreamObserver<WatchEventsResponse> stream) {
    // With a handler, a response to a cancelled stream does not throw.
    ((ServerCallStreamObserver<?>) stream).setOnCancelHandler(() -> {});
    if (!refuses(request.getKeysList(), stream)) {
      stream.onNext(changes(request, request.getCursor().getIndex()));
      watches.put(stream, request);
    }
  }

  private static <T> void reply(StreamObserver<T> caller, T response) {
    caller.onNext(response);
    caller.onCompleted();
  }

  @Override
  public void close() {
    server.shutdownNow();
  }

  private final class Kv extends KvGrpc.KvImplBase {
    @Override
    public void list(ListRequest request, StreamObserver<ListResponse> caller) {
      answerListing(request, caller);
    }

    @Override
    public void get(GetRequest request, StreamObserver<GetResponse> caller) {
      reply(caller, GetResponse.getDefaultInstance());
    }

    @Override
    public void watchEvents(WatchEventsRequest request, StreamObserver<WatchEventsResponse> stream) {
      openWatch(request, stream);
    }
  }

  private static final class Admin extends AdminGrpc.AdminImplBase {
    @Override
    public void whoAmI(WhoAmIRequest request, StreamObserver<WhoAmIResponse> caller) {
      reply(caller, WhoAmIResponse.getDefaultInstance());
    }
  }
}
