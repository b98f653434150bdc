package dev.dtkv;

/** A response, and when its own request was sent. The TTL that it confirms began no earlier. */
record Answer<R>(R response, long sentAt) {}
