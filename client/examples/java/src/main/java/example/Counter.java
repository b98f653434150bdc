package example;

import dev.dtkv.Client;
import dev.dtkv.Node;
import dev.dtkv.Op;
import dev.dtkv.RefusedException;
import dev.dtkv.Store;
import dev.dtkv.v1.Code;

/** {@code Counter KEY PAUSE_MS} increments a counter, and prints each new number. */
public final class Counter {
  public static void main(String[] args) throws InterruptedException {
    try (var client = Client.connect()) {
      var store = client.store().withCreateParents();
      while (true) {
        System.out.println(increment(store, args[0]));
        Thread.sleep(Long.parseLong(args[1]));
      }
    }
  }

  /** Adds one, and returns the new number. */
  static long increment(Store store, String key) {
    while (true) {
      var node = store.get(key);
      long number = Long.parseLong(node.map(Node::text).orElse("0")) + 1;
      try {
        store.put(Op.put(key, Long.toString(number)).expectIndex(node.map(Node::updateIndex).orElse(0L)));
        return number;
      } catch (RefusedException refusal) {
        // Writes happen once, so a mismatch comes from another client, never from a retry.
        if (refusal.code() != Code.CAS_MISMATCH) {
          throw refusal;
        }
      }
    }
  }
}
