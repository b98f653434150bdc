package example;

import dev.dtkv.Client;
import dev.dtkv.Keys;
import java.time.Duration;

/** {@code Service NAME ADDRESS} registers itself, and follows its configuration. */
public final class Service {
  public static void main(String[] args) {
    try (var client = Client.connect().closeOnExit()) {
      var store = client.store();
      store.register("services." + Keys.escape(args[0]), args[1], Duration.ofSeconds(10));

      var config = store.cache("config");
      config.onChange("config.greeting", greeting -> System.out.println("greeting: " + greeting.orElse("none")));
      config.ended().join(); // Serve your requests here, and read config.text(key) whenever you need it.
    }
  }
}
