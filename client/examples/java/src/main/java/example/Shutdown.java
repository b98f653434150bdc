package example;

import java.util.concurrent.TimeUnit;

/** Lets a thread clean up after SIGTERM or Ctrl-C. */
final class Shutdown {
  private Shutdown() {}

  /** On shutdown, the JVM interrupts the calling thread and waits for it to end. */
  static void interruptsThisThread() {
    var thread = Thread.currentThread();
    Runtime.getRuntime().addShutdownHook(new Thread(() -> {
      thread.interrupt();
      try {
        TimeUnit.SECONDS.timedJoin(thread, 30);
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
      }
    }));
  }
}
