package example;

import dev.dtkv.Client;
import dev.dtkv.Node;
import dev.dtkv.Op;
import dev.dtkv.RefusedException;
import dev.dtkv.v1.Code;

/** {@code Counter KEY PAUSE_MS} increments a counter, and prints each new number. */
public final class Counter {
  public static void main(String[] args) throws InterruptedException {
    try (var client = Client.connect()) {
      var store = client.store().withCreateParents();
      while (true) {
        var node = store.get(args[0]);
        long number = Long.parseLong(node.map(Node::text).orElse("0")) + 1;
        try {
          store.put(Op.put(args[0], Long.toString(number)).expectIndex(node.map(Node::updateIndex).orElse(0L)));
          System.out.println(number);
          Thread.sleep(Long.parseLong(args[1]));
        } catch (RefusedException refusal) {
          // Writes happen once, so a mismatch comes from another client, never from a retry.
          if (refusal.code() != Code.CAS_MISMATCH) {
            throw refusal;
          }
        }
      }
    }
  }
}
