package dev.dtkv;

import java.util.List;
import java.util.regex.Pattern;

/** Where a node or a Service listens. The scheme is empty, {@code http} or {@code https}. */
record Address(String scheme, String host, int port) {
  private static final Pattern FORM = Pattern.compile("(?:(https?)://)?([\\w.-]+|\\[[\\p{XDigit}:.]+]):(\\d{1,5})/?");
  private static final int PORT_MAX = 65_535;

  static List<Address> parseAll(List<String> texts) {
    var addresses = texts.stream().filter(text -> !text.isBlank()).map(Address::parse).distinct().toList();
    if (addresses.isEmpty()) {
      throw new IllegalArgumentException("no address is given; name at least one as HOST:PORT");
    }
    return addresses;
  }

  static Address parse(String text) {
    var match = FORM.matcher(text.strip());
    int port = match.matches() ? Integer.parseInt(match.group(3)) : 0;
    if (port < 1 || port > PORT_MAX) {
      throw new IllegalArgumentException("an address must be HOST:PORT, with a port from 1 to 65535 and perhaps after "
          + "http:// or https://, not '" + text + "'");
    }
    return new Address(match.group(1) == null ? "" : match.group(1), match.group(2), port);
  }

  boolean isLoopback() {
    return host.matches("localhost|127(\\.\\d+){3}|\\[::1]");
  }

  /** Docker Compose creates host names with underscores. Java resolves them, but refuses them in URIs and in TLS. */
  boolean hasUnderscore() {
    return host.contains("_");
  }

  /** The name for HTTP/2's {@code :authority} and the TLS handshake. */
  String authority() {
    return (hasUnderscore() ? host.replace('_', 'x') : host) + ":" + port;
  }

  @Override
  public String toString() {
    return host + ":" + port;
  }
}
