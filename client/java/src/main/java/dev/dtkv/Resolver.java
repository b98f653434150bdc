package dev.dtkv;

import io.grpc.Attributes;
import io.grpc.EquivalentAddressGroup;
import io.grpc.NameResolver;
import io.grpc.NameResolverProvider;
import io.grpc.NameResolverRegistry;
import io.grpc.Status;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.URI;
import java.net.URISyntaxException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.stream.Stream;

/** A name resolver that rotates a name's addresses with each round. gRPC's own always begins with the first. */
final class Resolver extends NameResolver {
  private static final String SCHEME = "dtkv-node";

  static {
    NameResolverRegistry.getDefaultRegistry().register(new Provider());
  }

  private final Address address;
  private final int round;
  private final Args args;
  private Listener listener;

  private Resolver(Address address, int round, Args args) {
    this.address = address;
    this.round = round;
    this.args = args;
  }

  /** The target for a channel. */
  static String target(Address address, int round) {
    try {
      return new URI(SCHEME, "", "/" + address, null, Integer.toString(round)).toString();
    } catch (URISyntaxException error) {
      throw new IllegalArgumentException("'" + address + "' is no address", error);
    }
  }

  @Override
  public String getServiceAuthority() {
    return address.authority();
  }

  @Override
  public void start(Listener listener) {
    this.listener = listener;
    refresh();
  }

  @Override
  public void refresh() {
    args.getOffloadExecutor().execute(() -> {
      try {
        var groups = lookUp();
        args.getSynchronizationContext().execute(() -> listener.onAddresses(groups, Attributes.EMPTY));
      } catch (IOException error) {
        var status = Status.UNAVAILABLE.withDescription("cannot resolve " + address.host()).withCause(error);
        args.getSynchronizationContext().execute(() -> listener.onError(status));
      }
    });
  }

  private List<EquivalentAddressGroup> lookUp() throws IOException {
    var unresolved = InetSocketAddress.createUnresolved(address.host(), address.port());
    var proxied = address.hasUnderscore() ? null : args.getProxyDetector().proxyFor(unresolved);
    if (proxied != null) {
      return List.of(new EquivalentAddressGroup(proxied));
    }
    // Sorted, because DNS servers change the order.
    var groups = new ArrayList<>(Stream.of(InetAddress.getAllByName(address.host()))
        .sorted(Comparator.comparing(InetAddress::getHostAddress))
        .map(found -> new EquivalentAddressGroup(new InetSocketAddress(found, address.port())))
        .toList());
    Collections.rotate(groups, -round);
    return groups;
  }

  @Override
  public void shutdown() {}

  private static final class Provider extends NameResolverProvider {
    @Override
    public NameResolver newNameResolver(URI target, Args args) {
      if (!SCHEME.equals(target.getScheme())) {
        return null;
      }
      return new Resolver(Address.parse(target.getPath().substring(1)), Integer.parseInt(target.getFragment()), args);
    }

    @Override
    public String getDefaultScheme() {
      return SCHEME;
    }

    @Override
    protected boolean isAvailable() {
      return true;
    }

    /** The lowest priority, so that the other channels of the process keep their default resolver. */
    @Override
    protected int priority() {
      return 0;
    }
  }
}
