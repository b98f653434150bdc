package dev.dtkv;

import static java.util.concurrent.CompletableFuture.completedFuture;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.dtkv.v1.EventKind;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.GetRequest;
import dev.dtkv.v1.GetResponse;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.ListRequest;
import dev.dtkv.v1.ListResponse;
import dev.dtkv.v1.WatchEventsRequest;
import dev.dtkv.v1.WatchEventsResponse;
import dev.dtkv.v1.WatchedEvent;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.MethodDescriptor;
import io.grpc.stub.StreamObserver;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.logging.Level;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Background work logs any Throwable, and goes on. */
@Timeout(60)
class BackgroundTest extends WithFakeNode {
  private static final Logger LOG = Logger.getLogger("dev.dtkv");
  private static final WatchEventsResponse PUT = WatchEventsResponse.newBuilder()
      .addEvents(WatchedEvent.newBuilder().setKind(EventKind.EVENT_PUT).setKey(Keys.encode("a.b")).setIndex(1)).build();

  private final Error defect = new NoClassDefFoundError("planted by the test");
  private final AtomicReference<String> methodThatThrowsOnce = new AtomicReference<>();
  private final List<Throwable> logged = new CopyOnWriteArrayList<>();
  private final BlockingQueue<StreamObserver<WatchEventsResponse>> watches = new LinkedBlockingQueue<>();

  @Override
  KvGrpc.KvImplBase kv() {
    return new Kv();
  }

  @Override
  Client.Builder builder() {
    return super.builder().interceptors(new Defective());
  }

  @BeforeEach
  void captureLog() {
    LOG.setFilter(record -> {
      if (record.getLevel().intValue() >= Level.WARNING.intValue()) {
        logged.add(Tasks.unwrap(record.getThrown()));
      }
      return false;
    });
  }

  @AfterEach
  void restoreLog() {
    LOG.setFilter(null);
  }

  @Test
  void cacheOutlivesAnErrorOfAListener() throws InterruptedException {
    var cache = client.group(1).cache("a");
    var seen = new LinkedBlockingQueue<Boolean>();
    cache.onChange("a.b", value -> value.ifPresent(text -> throwDefect()));
    cache.onChange("a.b", value -> seen.add(value.isPresent()));
    watches.take().onNext(PUT);
    waitUntil(() -> seen.contains(true) || cache.ended().isDone());
    assertTrue(cache.isCurrent());
    assertTrue(logged.contains(defect));
  }

  @Test
  void cacheAndObserverOutliveAnErrorOfAnAttempt() throws InterruptedException {
    methodThatThrowsOnce.set("WatchEvents");
    assertOpensAStream(client.group(1).cache("a"));
    methodThatThrowsOnce.set("WatchEvents");
    assertOpensAStream(client.group(1).observe("a", leader -> {}));
  }

  @Test
  void watchOutlivesAnErrorOfAnAttemptAndLogsThatOfItsListener() throws InterruptedException {
    methodThatThrowsOnce.set("WatchEvents");
    var ended = client.group(1).watchFrom("a", 1).listen(event -> throwDefect());
    waitUntil(() -> ended.isDone() || !watches.isEmpty());
    assertFalse(ended.isDone());
    assertTrue(logged.remove(defect));

    watches.take().onNext(PUT);
    assertThrows(CompletionException.class, ended::join);
    waitUntil(() -> logged.contains(defect));
  }

  @Test
  void renewalOutlivesAnError() throws InterruptedException {
    var attempts = new AtomicInteger();
    var renewal = new Renewal(5_000, timeout -> {
      if (attempts.incrementAndGet() == 1) {
        throw defect;
      }
      return completedFuture(new Answer<>(true, Tasks.now()));
    });
    renewal.start(Tasks.now() - 5_000 / 3);
    waitUntil(() -> attempts.get() > 1 || !renewal.isAlive());
    renewal.end(false);
    assertEquals(2, attempts.get());
    assertTrue(logged.contains(defect));
  }

  @Test
  void errorOfARetryFailsItsCall() {
    var error = assertThrows(CompletionException.class, () -> client.group(1).get("a"));
    assertSame(defect, error.getCause());
  }

  private void assertOpensAStream(Subscription subscription) throws InterruptedException {
    try (subscription) {
      waitUntil(() -> subscription.ended().isDone() || !watches.isEmpty());
      assertFalse(subscription.ended().isDone());
      assertTrue(logged.remove(defect));
      watches.take();
    }
  }

  private void throwDefect() {
    throw defect;
  }

  private final class Defective implements ClientInterceptor {
    @Override
    public <Q, R> ClientCall<Q, R> interceptCall(MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
      if (method.getBareMethodName().equals(methodThatThrowsOnce.get())) {
        methodThatThrowsOnce.set(null);
        throw defect;
      }
      return next.newCall(method, options);
    }
  }

  private final class Kv extends KvGrpc.KvImplBase {
    @Override
    public void get(GetRequest request, StreamObserver<GetResponse> caller) {
      methodThatThrowsOnce.set("Get");
      fail(caller, Reason.NOT_LEADER);
    }

    @Override
    public void list(ListRequest request, StreamObserver<ListResponse> caller) {
      reply(caller, ListResponse.getDefaultInstance());
    }

    @Override
    public void watchEvents(WatchEventsRequest request, StreamObserver<WatchEventsResponse> caller) {
      watches.add(ignoringCancellation(caller));
    }
  }
}
