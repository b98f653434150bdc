package dev.dtkv;

import com.google.protobuf.ByteString;
import io.grpc.ChannelCredentials;
import io.grpc.InsecureChannelCredentials;
import io.grpc.TlsChannelCredentials;
import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;

/** The files of a directory of credentials at one moment. Those that do not exist are empty. */
record Credentials(ByteString ca, ByteString certificate, ByteString key, String token) {
  static final Credentials NONE = new Credentials(ByteString.EMPTY, ByteString.EMPTY, ByteString.EMPTY, "");

  /** A file that existed must still exist, so that a client never falls back to plaintext or to no identity. */
  Credentials readAgain(Path directory) throws IOException {
    var next = new Credentials(
        read(directory.resolve("ca.crt"), ca.isEmpty()),
        read(directory.resolve("tls.crt"), certificate.isEmpty()),
        read(directory.resolve("tls.key"), key.isEmpty()),
        read(directory.resolve("token"), token.isEmpty()).toStringUtf8().strip());
    if (next.equals(NONE)) {
      throw new IOException("found neither ca.crt nor token");
    }
    if (next.certificate.isEmpty() != next.key.isEmpty() || !next.key.isEmpty() && next.ca.isEmpty()) {
      throw new IOException("a client certificate needs tls.crt, tls.key and ca.crt");
    }
    if (!next.key.isEmpty() && !next.key.toStringUtf8().contains("BEGIN PRIVATE KEY")) {
      throw new IOException("tls.key must be unencrypted PKCS #8; convert it with openssl pkcs8 -topk8 -nocrypt");
    }
    if (!next.token.matches("\\p{Graph}*")) {
      throw new IOException("token must be one word of ASCII");
    }
    return next;
  }

  private static ByteString read(Path file, boolean isOptional) throws IOException {
    if (isOptional && Files.notExists(file)) {
      return ByteString.EMPTY;
    }
    var content = Files.isReadable(file) ? ByteString.copyFrom(Files.readAllBytes(file)) : ByteString.EMPTY;
    if (content.toStringUtf8().isBlank()) {
      throw new IOException(file.getFileName() + " is empty or cannot be read");
    }
    return content;
  }

  ChannelCredentials transport(List<URI> addresses) throws IOException {
    if (!ca.isEmpty()) {
      var tls = TlsChannelCredentials.newBuilder().trustManager(ca.newInput());
      return (key.isEmpty() ? tls : tls.keyManager(certificate.newInput(), key.newInput())).build();
    }
    if (!token.isEmpty() && !addresses.stream().allMatch(Credentials::isLoopback)) {
      throw new IOException("a token is sent in plaintext only to loopback; add ca.crt");
    }
    return InsecureChannelCredentials.create();
  }

  private static boolean isLoopback(URI address) {
    return address.getAuthority().matches("(localhost|127(\\.\\d+){3}|\\[::1]):\\d+");
  }

  @Override
  public String toString() {
    return "Credentials[hidden]";
  }
}
