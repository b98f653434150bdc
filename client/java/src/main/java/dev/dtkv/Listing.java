package dev.dtkv;

import com.google.protobuf.ByteString;
import dev.dtkv.v1.Code;
import dev.dtkv.v1.ListAtRequest;
import dev.dtkv.v1.ListRequest;
import dev.dtkv.v1.ListResponse;
import java.util.List;

/** What to list: at first the direct children of a directory, with their values, in pages of up to 1 MiB. */
public final class Listing {
  final ListRequest request;

  private Listing(ListRequest.Builder request) {
    this.request = request.build();
  }

  /** The empty key is the root. */
  public static Listing of(String directory) {
    return new Listing(ListRequest.newBuilder().setKey(Keys.encode(directory)));
  }

  /** Lists all nodes below the directory, depth first. */
  public Listing recursive() {
    return new Listing(request.toBuilder().setRecursive(true));
  }

  /** Omits the values. */
  public Listing keysOnly() {
    return new Listing(request.toBuilder().setKeysOnly(true));
  }

  /** Limits the nodes on each page. */
  public Listing pageSize(int nodes) {
    return new Listing(request.toBuilder().setLimit(nodes));
  }

  /** Continues after the page with this continuation. */
  public Listing after(ByteString continuation) {
    return new Listing(request.toBuilder().setContinuation(continuation));
  }

  ListAtRequest.Builder at(Moment moment) {
    return ListAtRequest.newBuilder().setKey(request.getKey()).setLimit(request.getLimit())
        .setContinuation(request.getContinuation()).setKeysOnly(request.getKeysOnly())
        .setRecursive(request.getRecursive()).setMoment(moment.wire);
  }

  Page pageOf(ListResponse response) {
    RefusedException.check(response.getCode(), Keys.decode(request.getKey()), Code.NOT_FOUND);
    var nodes = response.getNodesList().stream().map(Node::of).toList();
    return new Page(nodes, response.getIndex(), response.getContinuation());
  }

  /** One page, read at its own index. The continuation of the last page is empty. */
  public record Page(List<Node> nodes, long index, ByteString continuation) {}
}
