package dev.dtkv;

/**
 * A response, with the time at which its request was sent. A TTL that the response confirms began no earlier.
 * {@code isRetry} is set if the first attempt failed, or lost to a hedge.
 */
record Answer<R>(R response, long sentAt, boolean isRetry) {
  Answer(R response, long sentAt) {
    this(response, sentAt, false);
  }
}
