package dev.dtkv;

/**
 * A response, and when its own request was sent. The TTL that it confirms began no earlier. {@code isRetry} says that
 * the first attempt has failed, or has lost to a hedge.
 */
record Answer<R>(R response, long sentAt, boolean isRetry) {
  Answer(R response, long sentAt) {
    this(response, sentAt, false);
  }
}
