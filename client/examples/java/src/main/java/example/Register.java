package example;

import dev.dtkv.Client;
import java.time.Duration;

/** {@code Register KEY ADDRESS} keeps a service registered for as long as this process runs. */
public final class Register {
  public static void main(String[] args) throws InterruptedException {
    try (var client = Client.connect().closeOnExit()) {
      var registration = client.store().register(args[0], args[1], Duration.ofSeconds(10));
      System.out.println("registered");
      // After a loss, it registers again by itself.
      registration.lost().thenRun(() -> System.err.println("lost"));
      Thread.sleep(Long.MAX_VALUE);
    }
  }
}
