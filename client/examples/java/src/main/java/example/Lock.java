package example;

import dev.dtkv.Client;
import dev.dtkv.DtkvException;
import dev.dtkv.RefusedException;
import dev.dtkv.v1.Code;
import java.time.Duration;

/** {@code Lock LOCK KEY} competes for a lock, and writes the fencing token of each grant to a key. */
public final class Lock {
  public static void main(String[] args) {
    var client = Client.connect().closeOnExit();
    while (!client.isClosed()) {
      try (var lock = client.store().lock(args[0], Duration.ofSeconds(10))) {
        System.out.println("acquired " + lock.token());
        // The lock can expire at any time, for example while this process is paused. The guard makes that safe.
        client.store().withGuard(lock).put(args[1], Long.toString(lock.token()));
        lock.lost().join();
        System.out.println("lost " + lock.token());
      } catch (DtkvException error) {
        if (!client.isClosed() && !(error instanceof RefusedException refusal && refusal.code() == Code.FENCED)) {
          throw error;
        }
      }
    }
  }
}
