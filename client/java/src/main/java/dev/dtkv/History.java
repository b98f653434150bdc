package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.KeyChange;
import dev.dtkv.v1.KeyState;
import dev.dtkv.v1.ListChangesRequest;
import dev.dtkv.v1.ListChangesResponse;
import java.time.Instant;
import java.util.List;
import java.util.Optional;

/** Which changes to read: at first those of one key, with their values, in pages of up to 1 MiB. */
public final class History {
  final ListChangesRequest request;

  private History(ListChangesRequest.Builder request) {
    this.request = request.build();
  }

  /** The key need not exist any more. The empty key is the root. */
  public static History of(String key) {
    return new History(ListChangesRequest.newBuilder().setKey(Keys.encode(key)));
  }

  /** Also reads the changes of everything below the key. */
  public History recursive() {
    return new History(request.toBuilder().setRecursive(true));
  }

  /** Omits the values. */
  public History keysOnly() {
    return new History(request.toBuilder().setKeysOnly(true));
  }

  /** Limits the changes on each page. */
  public History pageSize(int changes) {
    return new History(request.toBuilder().setLimit(changes));
  }

  /** Continues after the page with this continuation. */
  public History after(ByteString continuation) {
    return new History(request.toBuilder().setContinuation(continuation));
  }

  /** One page. The continuation of the last one is empty. The horizon is the earliest time that can be read. */
  public record Page(List<Change> changes, Instant horizon, ByteString continuation) {
    static Page of(ListChangesResponse page) {
      var changes = page.getChangesList().stream().map(Change::of).toList();
      return new Page(changes, Instant.ofEpochMilli(page.getHorizonMs()), page.getContinuation());
    }
  }

  /** What one write has done to one key. The reason is empty if the writer gave none. */
  public record Change(String key, long index, Instant time, Author author, String reason, State before, State after) {
    static Change of(KeyChange change) {
      var label = change.getAuthor();
      return new Change(Keys.decode(change.getKey()), change.getIndex(), Instant.ofEpochMilli(change.getTimeMs()),
          new Author(label.getName(), label.getIdentity(), label.getHost()), change.getReason(),
          State.of(change.getBefore()), State.of(change.getAfter()));
    }
  }

  /** The writer. Each part may be empty, and the store has verified only the identity. */
  public record Author(String name, String identity, String host) {}

  /** What a key was. The gap says why the history lacks its value: that was forgotten, or too large. */
  public record State(KeyState.Kind kind, ByteString value, KeyState.Gap gap) {
    static State of(KeyState state) {
      return new State(state.getKind(), state.getValue(), state.getGap());
    }

    /** The value as UTF-8; nothing if the key was no value, or if there is a gap. */
    public Optional<String> text() {
      boolean isKnown = kind == KeyState.Kind.VALUE && gap == KeyState.Gap.NONE;
      return isKnown ? Optional.of(value.toStringUtf8()) : Optional.empty();
    }
  }
}
