package example;

import dev.dtkv.Client;
import dev.dtkv.Keys;
import java.time.Duration;

/** {@code Service NAME ADDRESS} registers itself, and follows its configuration. */
public final class Service {
  public static void main(String[] args) {
    if (args.length != 2) {
      System.err.println("usage: Service NAME ADDRESS");
      System.exit(2);
    }
    String name = args[0];
    String address = args[1];

    try (var client = Client.connect().closeOnExit()) {
      var store = client.store();
      store.register("services." + Keys.escape(name), address, Duration.ofSeconds(10));

      var config = store.cache("config");
      config.onChange("config.greeting", greeting -> {
        System.out.println("greeting: " + greeting.orElse("none"));
      });

      // Serve your requests here, and read config.text(key) whenever you need it.
      config.ended().join();
    }
  }
}
