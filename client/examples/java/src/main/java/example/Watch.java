package example;

import dev.dtkv.Client;
import dev.dtkv.Event;

/** {@code Watch DIRECTORY} prints everything below a directory, then every change. */
public final class Watch {
  public static void main(String[] args) {
    try (var client = Client.connect(); var watch = client.store().watch(args[0])) {
      for (var event : watch) {
        if (event instanceof Event.Resync state) {
          System.out.println("LISTING");
          state.nodes().forEach(node -> System.out.println("NODE " + node.key() + " " + node.text()));
        } else if (event instanceof Event.Change change) {
          System.out.println(change.kind() + " " + change.key() + " " + change.text());
        }
      }
    }
  }
}
