package dev.dtkv;

import io.grpc.ManagedChannel;
import java.util.concurrent.atomic.AtomicInteger;

/** One channel to one node. */
final class Link {
  final Address address;
  final ManagedChannel channel;
  final Credentials credentials;
  /** The number of watches on this link. */
  final AtomicInteger streams = new AtomicInteger();
  /** When the latest response arrived or, before the first, when the link was opened. */
  volatile long answeredAt = Tasks.now();
  volatile boolean hasAnswered;

  Link(Address address, ManagedChannel channel, Credentials credentials) {
    this.address = address;
    this.channel = channel;
    this.credentials = credentials;
  }

  void recordAnswer() {
    answeredAt = Tasks.now();
    hasAnswered = true;
  }

  long silence() {
    return Tasks.now() - answeredAt;
  }
}
