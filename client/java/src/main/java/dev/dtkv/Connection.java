package dev.dtkv;

import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import java.io.IOException;
import java.lang.System.Logger.Level;
import java.net.URI;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;

/** The channel for new calls. It is replaced after a failure, and when the credentials change. */
final class Connection {
  private static final long REREAD_MS = 1_000;
  private static final long QUIET_MS = 10_000;
  private static final int RESPONSE_BYTES_MAX = 32 << 20;

  final boolean gzip;
  final AtomicReference<String> clusterId = new AtomicReference<>();
  private final List<URI> addresses;
  private final Path directory;
  private final List<ManagedChannel> channels = new ArrayList<>();
  private Link link;
  private long readAt;
  private long quietUntil = Tasks.now();
  private boolean hasWarned;
  private volatile boolean isClosed;

  record Link(URI address, ManagedChannel channel, Credentials credentials, AtomicLong answeredAt) {}

  Connection(List<URI> addresses, Path directory, boolean gzip) {
    this.addresses = addresses;
    this.directory = directory;
    this.gzip = gzip;
    try {
      open(addresses.get(0), directory == null ? Credentials.NONE : Credentials.NONE.readAgain(directory));
    } catch (IOException | IllegalArgumentException error) {
      throw new IllegalArgumentException(unusable(error), error);
    }
    readAt = Tasks.now();
  }

  synchronized Link link() {
    if (directory != null && !isClosed && Tasks.now() - readAt >= REREAD_MS) {
      readAt = Tasks.now();
      try {
        var credentials = link.credentials.readAgain(directory);
        if (!credentials.equals(link.credentials)) {
          open(link.address, credentials);
        }
        hasWarned = false;
      } catch (IOException | IllegalArgumentException error) {
        Tasks.LOG.log(hasWarned ? Level.DEBUG : Level.WARNING, unusable(error) + "; keeping the previous ones");
        hasWarned = true;
      }
    }
    return link;
  }

  /** Stays with the first cluster that answers, and moves on only to one that was restored from it. */
  void followCluster(String theirs, String restoredFrom) {
    if (theirs != null) {
      clusterId.updateAndGet(own -> own == null || own.equals(restoredFrom) ? theirs : own);
    }
  }

  /** A Service chooses a node for each connection, so a new one helps even if there is only one address. */
  synchronized void leave(Link failed, String problem) {
    if (link == failed && !isClosed) {
      // Shows a wrong address or CA long before a call times out.
      if (Tasks.now() >= quietUntil) {
        quietUntil = Tasks.now() + QUIET_MS;
        Tasks.LOG.log(Level.WARNING, "reconnecting: {0}", problem);
      }
      readAt = Tasks.now() - REREAD_MS;
      try {
        open(addresses.get((addresses.indexOf(link.address) + 1) % addresses.size()), link.credentials);
      } catch (IOException | IllegalArgumentException error) {
        Tasks.LOG.log(Level.WARNING, unusable(error));
      }
    }
  }

  private void open(URI address, Credentials credentials) throws IOException {
    // No pings: they would wait behind a large request, and cut it. Calls and watches have timeouts of their own.
    var channel = Grpc.newChannelBuilder(address.getAuthority(), credentials.transport(addresses))
        .executor(Tasks.POOL)
        .userAgent("dtkv-java")
        .maxInboundMessageSize(RESPONSE_BYTES_MAX)
        .build();
    // Calls and watches on earlier channels run to their end.
    channels.forEach(ManagedChannel::shutdown);
    channels.removeIf(ManagedChannel::isTerminated);
    channels.add(channel);
    link = new Link(address, channel, credentials, new AtomicLong(Tasks.now()));
  }

  private String unusable(Exception error) {
    return "the credentials in " + directory + " cannot be used: " + error.getMessage();
  }

  boolean isClosed() {
    return isClosed;
  }

  synchronized void close() {
    isClosed = true;
    channels.forEach(ManagedChannel::shutdownNow);
  }
}
