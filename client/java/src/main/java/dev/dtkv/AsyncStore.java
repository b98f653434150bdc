package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.CompareAndSetRequest;
import dev.dtkv.v1.GetAtRequest;
import dev.dtkv.v1.GetRequest;
import dev.dtkv.v1.GetResponse;
import dev.dtkv.v1.KvGrpc;
import dev.dtkv.v1.ListResponse;
import dev.dtkv.v1.Session;
import dev.dtkv.v1.TxnResponse;
import dev.dtkv.v1.WriteResponse;
import io.grpc.MethodDescriptor;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/**
 * The calls of {@link Store}, as futures that fail with a {@link DtkvException}. Concurrent calls have no order.
 * Cancelling a future stops its retries, and leaves the outcome of a write unknown.
 * Stages share 64 threads: combine these futures with {@code thenCompose}, and do not wait for one within a stage.
 */
public final class AsyncStore {
  private final Settings settings;
  private final Target target;
  private final boolean isForUser;

  AsyncStore(Settings settings, boolean isForUser) {
    this.settings = settings;
    this.isForUser = isForUser;
    target = settings.target();
  }

  /** See {@link Store#get}. */
  public CompletableFuture<Optional<Node>> get(String key) {
    return get(key, response -> Node.found(response.getCode(), key, response.getNode()));
  }

  <T> CompletableFuture<T> get(String key, Function<GetResponse, T> result) {
    var request = GetRequest.newBuilder()
        .setGroupId(target.group).setKey(Keys.encode(key)).setConsistency(settings.consistency()).build();
    return read(call -> call.send(KvGrpc.getGetMethod(), request).thenApply(result));
  }

  /** See {@link Store#page}. */
  public CompletableFuture<Listing.Page> page(Listing listing) {
    return page(listing, listing::pageOf);
  }

  <T> CompletableFuture<T> page(Listing listing, Function<ListResponse, T> result) {
    var request = listing.request.toBuilder().setGroupId(target.group).setConsistency(settings.consistency()).build();
    return read(call -> call.send(KvGrpc.getListMethod(), request).thenApply(result));
  }

  /** See {@link Store#getAt}. */
  public CompletableFuture<Optional<Node>> getAt(String key, Moment moment) {
    var request = GetAtRequest.newBuilder().setGroupId(target.group).setKey(Keys.encode(key))
        .setConsistency(settings.consistency()).setMoment(moment.wire).build();
    return read(call -> call.send(KvGrpc.getGetAtMethod(), request)
        .thenApply(response -> Node.found(response.getCode(), key, response.getNode())));
  }

  /** See {@link Store#pageAt}. */
  public CompletableFuture<Listing.Page> pageAt(Listing listing, Moment moment) {
    var request = listing.at(moment).setGroupId(target.group).setConsistency(settings.consistency()).build();
    return read(call -> call.send(KvGrpc.getListAtMethod(), request).thenApply(listing::pageOf));
  }

  /** See {@link Store#historyPage}. */
  public CompletableFuture<History.Page> historyPage(History history) {
    var request = history.request.toBuilder().setGroupId(target.group).setConsistency(settings.consistency()).build();
    return read(call -> call.send(KvGrpc.getListChangesMethod(), request).thenApply(History.Page::of));
  }

  /** See {@link Store#put(String, String)}. */
  public CompletableFuture<Written> put(String key, String value) {
    return put(Op.put(key, value));
  }

  /** See {@link Store#put(Op.Put)}. */
  public CompletableFuture<Written> put(Op.Put put) {
    var request = settings.applyTo(put).getPut().toBuilder().setGroupId(target.group);
    settings.guard().ifPresent(request::setGuard);
    return write(KvGrpc.getPutMethod(), session -> request.setSession(session).build(),
        response -> new Written(response.getIndex(),
            RefusedException.check(response.getCode(), Keys.decode(request.getKey()), Code.SUCCESS_OVERWRITE)));
  }

  /** See {@link Store#remove(String)}. */
  public CompletableFuture<Boolean> remove(String key) {
    return remove(Op.remove(key));
  }

  /** See {@link Store#remove(Op.Remove)}. */
  public CompletableFuture<Boolean> remove(Op.Remove remove) {
    var request = remove.wire.getRemove().toBuilder().setGroupId(target.group);
    settings.guard().ifPresent(request::setGuard);
    return write(KvGrpc.getRemoveMethod(), session -> request.setSession(session).build(),
        response -> RefusedException.check(response.getCode(), Keys.decode(request.getKey()), Code.NOT_FOUND));
  }

  /** See {@link Store#mkdir}. */
  public CompletableFuture<Boolean> mkdir(String key) {
    var request = settings.applyTo(Op.mkdir(key)).getMkdir().toBuilder().setGroupId(target.group);
    settings.guard().ifPresent(request::setGuard);
    return write(KvGrpc.getMkdirMethod(), session -> request.setSession(session).build(),
        response -> RefusedException.check(response.getCode(), key, Code.DIR_EXISTS));
  }

  /** See {@link Store#compareAndSet}. */
  public CompletableFuture<Boolean> compareAndSet(String key, String expected, String value) {
    var request = CompareAndSetRequest.newBuilder()
        .setGroupId(target.group).setKey(Keys.encode(key)).setAllowEmpty(settings.allowEmpty());
    Optional.ofNullable(expected).map(ByteString::copyFromUtf8).ifPresent(request::setExpect);
    Optional.ofNullable(value).map(ByteString::copyFromUtf8).ifPresent(request::setNew);
    settings.guard().ifPresent(request::setGuard);
    return write(KvGrpc.getCompareAndSetMethod(), session -> request.setSession(session).build(),
        response -> RefusedException.check(response.getCode(), key, Code.CAS_MISMATCH));
  }

  /** See {@link Store#txn}. */
  public CompletableFuture<Txn.Result> txn(Txn txn) {
    var request = txn.toRequest(settings).setGroupId(target.group);
    settings.guard().ifPresent(request::setGuard);
    return run(true, call -> call.write(target.sequences, KvGrpc.getTxnMethod(),
        session -> request.setSession(session).build(), TxnResponse::getCode, TxnResponse::getLowestSequence)
        .thenApply(Txn.Result::of));
  }

  /** See {@link Store#batchGet}. */
  public CompletableFuture<List<Optional<Node>>> batchGet(List<String> keys) {
    return read(new Batch(settings, keys)::get);
  }

  /** See {@link Store#batchPut}. */
  public CompletableFuture<List<Code>> batchPut(List<? extends Map.Entry<String, ByteString>> items) {
    return run(true, new Batch(settings, items.stream())::put);
  }

  /** See {@link Store#batchRemove}. */
  public CompletableFuture<List<Code>> batchRemove(List<String> keys) {
    return run(true, new Batch(settings, keys)::remove);
  }

  /** See {@link Store#register}. */
  public CompletableFuture<Registration> register(String key, String value, Duration ttl) {
    return Tasks.open(() -> new Store(settings).register(key, value, ttl), Registration::close);
  }

  /** See {@link Store#lock}. A thread waits in the queue, and leaves it if the future is cancelled or times out. */
  public CompletableFuture<Lock> lock(String key, Duration ttl) {
    return Tasks.open(() -> new Store(settings).lock(key, ttl), Lock::close);
  }

  /** See {@link Store#elect}. It waits like {@link #lock}. */
  public CompletableFuture<Lock> elect(String key, String value, Duration ttl) {
    return Tasks.open(() -> new Store(settings).elect(key, value, ttl), Lock::close);
  }

  /** See {@link Store#cache}. */
  public CompletableFuture<Cache> cache(String directory) {
    return Tasks.open(() -> new Store(settings).cache(directory), Cache::close);
  }

  private <Q, T> CompletableFuture<T> write(
      MethodDescriptor<Q, WriteResponse> method, Function<Session, Q> request, Function<WriteResponse, T> result) {
    return run(true, call -> call
        .write(target.sequences, method, request, WriteResponse::getCode, WriteResponse::getLowestSequence)
        .thenApply(result));
  }

  private <T> CompletableFuture<T> read(Function<Call, CompletableFuture<T>> body) {
    return run(false, body);
  }

  /** Blocking calls bypass the pool for users' stages, so that a stage can make them even if that pool is exhausted. */
  private <T> CompletableFuture<T> run(boolean isWrite, Function<Call, CompletableFuture<T>> body) {
    var result = settings.run(isWrite, body);
    return isForUser ? Tasks.forUser(result) : result;
  }
}
