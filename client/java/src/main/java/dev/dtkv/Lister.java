package dev.dtkv;

import dev.dtkv.v1.Code;
import dev.dtkv.v1.Failure.Reason;
import dev.dtkv.v1.GetResponse;
import dev.dtkv.v1.ListResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/** Reads the state from which a watch begins, for one key or for several of one partition. */
final class Lister {
  private static final int PAGE_BYTES = 1 << 20;
  // An upper bound of the bytes that a node counts for each entry of a page, besides its key and value.
  private static final int NODE_BYTES = 512;

  private final AsyncStore store;
  private final List<String> keys;
  private final Waiter waiter;

  Lister(Settings settings, List<String> keys, Waiter waiter) {
    this.store = new AsyncStore(settings, false);
    this.keys = keys;
    this.waiter = waiter;
  }

  /** Where the changes from now on begin. */
  Cursor present() {
    return Cursor.after(firstPage(keys.get(0), Listing.of(keys.get(0)).keysOnly().pageSize(1)));
  }

  /** A cursor of the same kind as {@code reached}, after every change that was committed before this call. */
  CompletableFuture<Cursor> readGoal(Cursor reached) {
    if (reached instanceof Cursor.AbovePartitions) {
      return store.page(Listing.of(keys.get(0)).keysOnly().pageSize(1), Lister::watchCursor);
    }
    var latest = CompletableFuture.completedFuture(0L);
    for (String key : keys) {
      latest = latest.thenCombine(store.get(key, read -> goalIndex(key, read)), Math::max);
    }
    return latest.thenApply(index -> new Cursor.InPartition(index + 1, 0, 0));
  }

  private static Cursor watchCursor(ListResponse page) {
    if (page.getWatchCursor().isEmpty()) {
      throw new DidNotHappenException(Reason.INTERNAL, "the listing has no cursor", null);
    }
    return Cursor.after(page);
  }

  /** Aims at the last change below the key, which an event reports at once. Later indexes need a progress report. */
  private static long goalIndex(String key, GetResponse read) {
    RefusedException.check(read.getCode(), key, Code.NOT_FOUND, Code.PARENT_NOT_DIR);
    return read.hasNode() ? read.getNode().getUpdateIndex() : read.getIndex();
  }

  Update.State list() {
    var listings = keys.stream().map(this::pages).toList();
    var nodes = listings.stream().flatMap(List::stream).flatMap(page -> page.getNodesList().stream()).map(Node::of);
    var first = listings.get(0).get(0);
    var start = Cursor.after(first);
    var goal = start instanceof Cursor.InPartition ? goalInPartition(listings) : goalAbovePartitions(listings.get(0));
    return new Update.State(nodes.toList(), first.getIndex(), start, goal);
  }

  private List<ListResponse> pages(String key) {
    var listing = Listing.of(key).recursive();
    var page = firstPage(key, listing);
    var pages = new ArrayList<>(List.of(page));
    while (!page.getContinuation().isEmpty()) {
      page = waiter.await(store.page(listing.after(page.getContinuation()), Function.identity()));
      // If the directory has been removed meanwhile, the events report that.
      RefusedException.check(page.getCode(), key, Code.NOT_FOUND, Code.PARENT_NOT_DIR);
      pages.add(page);
    }
    return pages;
  }

  /** Reads the first page. If the key is a value, it returns a page with only that value. */
  private ListResponse firstPage(String key, Listing listing) {
    while (true) {
      var page = waiter.await(store.page(listing, Function.identity()));
      if (page.getCode() != Code.PARENT_NOT_DIR) {
        RefusedException.check(page.getCode(), key, Code.NOT_FOUND);
        return page;
      }
      var read = waiter.await(store.get(key, Function.identity()));
      if (!read.getNode().getDir()) {
        var value = ListResponse.newBuilder().setIndex(read.getIndex());
        return (read.hasNode() ? value.addNodes(read.getNode()) : value).build();
      }
    }
  }

  /** A cursor after all writes that the listings can have seen. */
  private Cursor goalInPartition(List<List<ListResponse>> listings) {
    long firstIndex = listings.get(0).get(0).getIndex();
    long goal = firstIndex;
    for (int at = 0; at < keys.size(); at++) {
      var pages = listings.get(at);
      long listedAt = pages.get(pages.size() - 1).getIndex();
      if (listedAt != firstIndex) {
        goal = Math.max(goal, lastChange(keys.get(at), listedAt));
      }
    }
    return new Cursor.InPartition(goal + 1, 0, 0);
  }

  /**
   * The index of the key's last change. A page's index also counts other keys, which a stream reports only after
   * seconds.
   */
  private long lastChange(String key, long listedAt) {
    long changedAt = waiter.await(store.get(key, Function.identity())).getNode().getUpdateIndex();
    return changedAt == 0 ? listedAt : Math.min(changedAt, listedAt);
  }

  private Cursor goalAbovePartitions(List<ListResponse> pages) {
    var first = pages.get(0);
    var start = Cursor.after(first);
    // Each shard gets a share of a page's bytes, and the node reads a shard a second time if it exceeds that share.
    long bytes = first.getNodesList().stream()
        .mapToLong(node -> node.getKey().size() + node.getValue().size() + NODE_BYTES).sum();
    boolean wasReadOnce = pages.size() == 1 && bytes * start.positions().size() <= PAGE_BYTES;
    return wasReadOnce ? start : present();
  }
}
