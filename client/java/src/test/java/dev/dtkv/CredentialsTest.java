package dev.dtkv;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
import java.net.URI;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;

class CredentialsTest {
  @Test
  void tokenInPlaintextIsOnlyForLoopback(@TempDir Path directory) throws IOException {
    Files.writeString(directory.resolve("token"), "secret\n");
    var credentials = Credentials.NONE.readAgain(directory);
    credentials.transport(List.of(URI.create("//127.0.0.1:1"), URI.create("//[::1]:1")));
    assertThrows(IOException.class, () -> credentials.transport(List.of(URI.create("//127.0.0.1.invalid:1"))));
    assertFalse(credentials.toString().contains("secret"));
  }

  @Test
  void missingFilesNeverLeadToPlaintext(@TempDir Path directory) throws IOException {
    assertThrows(IOException.class, () -> Credentials.NONE.readAgain(directory));
    Files.writeString(directory.resolve("token"), "secret");
    var ca = Files.writeString(directory.resolve("ca.crt"), "a CA");
    var credentials = Credentials.NONE.readAgain(directory);
    Files.delete(ca);
    assertThrows(IOException.class, () -> credentials.readAgain(directory));
  }
}
