package dev.dtkv;

import dev.dtkv.v1.KvGrpc;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.MethodDescriptor;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArraySet;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;

/** The pool of links for new calls and watches. They are replaced after a failure, and when the credentials change. */
final class Connection {
  /** A proxy may allow as few as 100 streams on a connection, and calls need some of them. */
  static final int STREAMS_MAX = 64;
  private static final long REREAD_MS = 1_000;
  private static final long QUIET_MS = 10_000;
  private static final int RESPONSE_BYTES_MAX = 32 << 20;

  final boolean gzip;
  final List<Address> addresses;
  final AtomicReference<String> clusterId = new AtomicReference<>();
  /** The calls and watches on all links. */
  final AtomicInteger openStreams = new AtomicInteger();
  /**
   * The methods that the nodes are known to have: those that have succeeded, and the renewals, which every release has.
   * For these, UNIMPLEMENTED is transient: it is the 404 of a proxy that has no routes yet.
   */
  final Set<MethodDescriptor<?, ?>> knownMethods =
      new CopyOnWriteArraySet<>(List.of(KvGrpc.getUpdateTtlMethod(), KvGrpc.getUpdateLeaseMethod()));
  private final Credentials.Source source;
  private final Consumer<ManagedChannelBuilder<?>> customizer;
  // Spreads clients over the addresses of a name.
  private final int firstRound = ThreadLocalRandom.current().nextInt(1 << 20);
  // Calls use the first link. Watches spill over to further ones when it has STREAMS_MAX streams.
  private final List<Link> links = new ArrayList<>();
  private final List<ManagedChannel> retired = new ArrayList<>();
  private int moves;
  private long readAt = Tasks.now();
  private long quietUntil = Tasks.now();
  private boolean hasWarned;
  private volatile boolean isClosed;

  Connection(
      List<Address> addresses, Credentials.Source source, boolean gzip, Consumer<ManagedChannelBuilder<?>> customizer) {
    this.addresses = addresses;
    this.source = source;
    this.gzip = gzip;
    this.customizer = customizer;
    GrpcVersions.mismatch(GrpcVersions.JARS).ifPresent(warning -> Tasks.LOG.log(Level.WARNING, warning));
    try {
      var credentials = source.read(Credentials.NONE);
      credentials.check(addresses);
      links.add(open(credentials));
    } catch (IOException error) {
      throw new IllegalArgumentException(unusable(error), error);
    }
  }

  synchronized Link link() {
    if (!isClosed && Tasks.now() - readAt >= REREAD_MS) {
      readAt = Tasks.now();
      renewCredentials();
    }
    return links.get(0);
  }

  /** Reserves a stream on a link below {@link #STREAMS_MAX}, and opens a new link if there is none. */
  synchronized Link linkForStream() {
    var first = link();
    var found = links.stream().filter(link -> isClosed || link.streams.get() < STREAMS_MAX).findFirst();
    var link = found.orElseGet(() -> open(first.credentials));
    if (found.isEmpty()) {
      links.add(link);
    }
    link.streams.incrementAndGet();
    return link;
  }

  private void renewCredentials() {
    var previous = links.get(0).credentials;
    try {
      var credentials = source.read(previous);
      if (!credentials.equals(previous)) {
        credentials.check(addresses);
        replaceLinks(credentials);
      }
      hasWarned = false;
    } catch (Throwable error) {
      Tasks.LOG.log(hasWarned ? Level.DEBUG : Level.WARNING, unusable(error) + "; keeping the previous ones");
      hasWarned = true;
    }
  }

  /**
   * Pins the client to the first cluster that answers. The pin moves only to a cluster that was restored from that one.
   */
  void followCluster(String theirs, String restoredFrom) {
    if (theirs != null) {
      clusterId.updateAndGet(own -> own == null || own.equals(restoredFrom) ? theirs : own);
    }
  }

  /** Replaces a failed link. A Service chooses a node per connection, so this helps even with only one address. */
  synchronized void leave(Link failed, String problem) {
    if (isClosed || !links.contains(failed)) {
      return;
    }
    // Shows a wrong address or CA long before a call times out.
    if (Tasks.now() >= quietUntil) {
      quietUntil = Tasks.now() + QUIET_MS;
      Tasks.LOG.log(Level.WARNING, "reconnecting: {0}", problem);
    }
    readAt = Tasks.now() - REREAD_MS;
    if (failed != links.get(0)) {
      retire(failed);
      return;
    }
    moves++;
    try {
      replaceLinks(failed.credentials);
    } catch (Throwable error) {
      Tasks.LOG.log(Level.WARNING, "cannot make a new channel; keeping the previous one", error);
    }
  }

  private void replaceLinks(Credentials credentials) {
    var link = open(credentials);
    List.copyOf(links).forEach(this::retire);
    links.add(link);
  }

  /** Shuts a link down gracefully: its calls and watches run to their end. */
  private void retire(Link link) {
    links.remove(link);
    retired.removeIf(ManagedChannel::isTerminated);
    retired.add(link.channel.shutdown());
  }

  private Link open(Credentials credentials) {
    var address = addresses.get(Math.floorMod(moves, addresses.size()));
    String target = Resolver.target(address, firstRound + moves / addresses.size());
    // No pings: they would wait behind a large request, and cut it. Calls and watches have timeouts of their own.
    var builder = Grpc.newChannelBuilder(target, credentials.transport(address))
        .executor(Tasks.POOL)
        .userAgent("dtkv-java")
        .maxInboundMessageSize(RESPONSE_BYTES_MAX);
    customizer.accept(builder);
    return new Link(address, builder.build(), credentials);
  }

  private String unusable(Throwable error) {
    return source.name() + " cannot be used: " + error.getMessage();
  }

  boolean isClosed() {
    return isClosed;
  }

  synchronized void close() {
    isClosed = true;
    links.forEach(link -> link.channel.shutdownNow());
    retired.forEach(ManagedChannel::shutdownNow);
  }
}
