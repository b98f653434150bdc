package dev.dtkv;

import static java.util.concurrent.TimeUnit.MILLISECONDS;

import io.grpc.CallOptions;
import io.grpc.MethodDescriptor;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.function.Function;

/** A stream of responses for one reader, with backpressure: it buffers two, and the rest wait on the node. */
final class Feed<T> implements AutoCloseable {
  final Attempt<?, ?> attempt;
  private final BlockingQueue<Optional<T>> responses = new LinkedBlockingQueue<>();

  <Q, R> Feed(Target target, MethodDescriptor<Q, R> method, Q request, Function<R, T> convert) {
    var connection = target.client.connection;
    var link = connection.linkForStream();
    var stream = new Attempt<>(connection, link, method, next -> responses.add(Optional.of(convert.apply(next))));
    stream.ended.whenComplete((failure, error) -> {
      link.streams.decrementAndGet();
      responses.add(Optional.empty());
    });
    try {
      stream.send(request, target.watchHeaders(), CallOptions.DEFAULT);
    } catch (Throwable error) {
      // An interceptor has thrown it.
      stream.ended.cancel(false);
      throw error;
    }
    attempt = stream;
  }

  /** Returns the next response, or empty if the stream has ended or is silent until the deadline. */
  Optional<T> poll(long until) {
    try {
      var next = Objects.requireNonNullElse(responses.poll(until - Tasks.now(), MILLISECONDS), Optional.<T>empty());
      next.ifPresent(response -> attempt.requestNext());
      return next;
    } catch (InterruptedException interrupt) {
      throw Tasks.interrupted(interrupt, false);
    }
  }

  @Override
  public void close() {
    attempt.cancel();
  }
}
