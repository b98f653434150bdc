package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.dtkv.Client;
import dev.dtkv.Store;
import java.io.IOException;
import java.nio.file.Path;
import java.util.Collections;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executors;
import org.junit.jupiter.api.AfterAll;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;

/** Tests the counter against a real node. {@code dtkv-node} must be on the PATH. */
@Timeout(60)
class CounterTest {
  /** The first of three free ports for the node. */
  private static final int PORT = Integer.getInteger("dtkv.port", 19331);

  private static Process node;
  private static Client client;

  @BeforeAll
  static void startNode(@TempDir Path data) throws IOException {
    var command = new ProcessBuilder("dtkv-node", "dev", "--nodes", "1", "--groups", "0", "--keyspace", "test",
        "--port", Integer.toString(PORT), "--data", data.toString());
    node = command.redirectError(ProcessBuilder.Redirect.INHERIT).start();

    // The node prints this once the keyspace is ready.
    boolean isReady = node.inputReader().lines().anyMatch(line -> line.contains("Ctrl-C stops"));
    assertTrue(isReady, "dtkv-node did not start; its error is above");
    client = Client.builder().addresses("127.0.0.1:" + (PORT + 1)).credentials(null).connect();
  }

  /** Also runs after a failed start. */
  @AfterAll
  static void stopNode() throws InterruptedException {
    if (client != null) {
      client.close();
    }
    if (node != null) {
      node.destroy();
      node.waitFor();
    }
  }

  @Test
  void noIncrementIsLost() throws InterruptedException, ExecutionException {
    Store store = client.keyspace("test");
    Callable<Long> increment = () -> Counter.increment(store, "count");
    var workers = Executors.newFixedThreadPool(5);
    var results = workers.invokeAll(Collections.nCopies(20, increment));
    workers.shutdown();
    for (var result : results) {
      // Throws if that increment has failed.
      result.get();
    }
    assertEquals("20", store.get("count").orElseThrow().text());
  }
}
