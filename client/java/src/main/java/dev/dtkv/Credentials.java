package dev.dtkv;

import static java.nio.charset.StandardCharsets.UTF_16;
import static java.nio.charset.StandardCharsets.UTF_8;

import io.grpc.ChannelCredentials;
import io.grpc.InsecureChannelCredentials;
import io.grpc.TlsChannelCredentials;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.function.Supplier;
import java.util.stream.Collectors;

/** The credentials of a client at one moment. The parts that it lacks are empty. */
record Credentials(String ca, String certificate, String key, String token) {
  static final Credentials NONE = new Credentials("", "", "", "");

  /** Where a client reads its credentials, each time that it polls for new ones. */
  record Source(String name, Reader reader) {
    static Source directory(Path directory) {
      return directory == null ? new Source("a client without credentials", previous -> NONE)
          : new Source("the credentials in " + directory, previous -> previous.readAgain(directory));
    }

    static Source memory(Supplier<Secrets> secrets) {
      return new Source("the supplied credentials", previous -> previous.renewedAs(secrets.get().credentials));
    }

    Credentials read(Credentials previous) throws IOException {
      return reader.read(previous);
    }
  }

  /** Reads the current credentials, given the previous ones. */
  interface Reader {
    Credentials read(Credentials previous) throws IOException;
  }

  Credentials {
    ca = tidy(ca);
    certificate = tidy(certificate);
    key = tidy(key);
    token = tidy(token);
  }

  /** Removes the byte order marks, blank lines and surrounding whitespace that editors add. */
  private static String tidy(String text) {
    var lines = text.replace("\uFEFF", "").lines().map(String::strip);
    return lines.filter(line -> !line.isEmpty()).collect(Collectors.joining("\n"));
  }

  Credentials readAgain(Path directory) throws IOException {
    return renewedAs(new Credentials(read(directory.resolve("ca.crt")), read(directory.resolve("tls.crt")),
        read(directory.resolve("tls.key")), read(directory.resolve("token"))));
  }

  private static String read(Path file) throws IOException {
    if (Files.notExists(file)) {
      return "";
    }
    byte[] bytes = Files.isReadable(file) ? Files.readAllBytes(file) : new byte[0];
    boolean isUtf16 = bytes.length > 0 && (bytes[0] == (byte) 0xFF || bytes[0] == (byte) 0xFE);
    String text = tidy(new String(bytes, isUtf16 ? UTF_16 : UTF_8));
    if (text.isEmpty()) {
      throw new IOException(file.getFileName() + " is empty or cannot be read");
    }
    return text;
  }

  /** A part that existed must still exist, so that a client never falls back to plaintext or to no identity. */
  private Credentials renewedAs(Credentials next) throws IOException {
    checkKept("ca.crt", ca, next.ca);
    checkKept("tls.crt", certificate, next.certificate);
    checkKept("token", token, next.token);
    if (next.equals(NONE)) {
      throw new IOException("found neither ca.crt nor token");
    }
    return next;
  }

  private static void checkKept(String name, String previous, String next) throws IOException {
    if (!previous.isEmpty() && next.isEmpty()) {
      throw new IOException(name + " is missing now");
    }
  }

  /**
   * Validates early. Otherwise bad credentials would fail only in a handshake, after the working connection is gone.
   */
  void check(List<Address> addresses) throws IOException {
    if (certificate.isEmpty() != key.isEmpty() || !key.isEmpty() && ca.isEmpty()) {
      throw new IOException("a client certificate needs tls.crt, tls.key and ca.crt");
    }
    if (!token.matches("\\p{Graph}*")) {
      throw new IOException("token must be one word of ASCII");
    }
    if (!ca.isEmpty()) {
      Pem.certificates("ca.crt", ca);
    }
    if (!key.isEmpty()) {
      Pem.checkKey(key, Pem.certificates("tls.crt", certificate).get(0));
    }
    for (var address : addresses) {
      if (address.scheme().equals("https") && ca.isEmpty()) {
        throw new IOException("https://" + address + " needs credentials with ca.crt");
      }
      if (!token.isEmpty() && !usesTls(address) && !address.isLoopback()) {
        throw new IOException("a token is sent in plaintext only to loopback, not to " + address
            + (ca.isEmpty() ? "; add ca.crt" : "; remove http://"));
      }
    }
  }

  private boolean usesTls(Address address) {
    return !ca.isEmpty() && !address.scheme().equals("http");
  }

  ChannelCredentials transport(Address address) {
    if (!usesTls(address)) {
      return InsecureChannelCredentials.create();
    }
    try {
      var tls = TlsChannelCredentials.newBuilder();
      if (address.hasUnderscore()) {
        tls.trustManager(new HostCheck(Pem.certificates("ca.crt", ca), address.host()));
      } else {
        tls.trustManager(Pem.input(ca));
      }
      return (key.isEmpty() ? tls : tls.keyManager(Pem.input(certificate), Pem.input(key))).build();
    } catch (IOException error) {
      throw new UncheckedIOException(error);
    }
  }

  @Override
  public String toString() {
    return "Credentials[hidden]";
  }
}
