package dev.dtkv;

import static java.nio.charset.StandardCharsets.UTF_16BE;
import static java.nio.charset.StandardCharsets.UTF_16LE;
import static java.nio.charset.StandardCharsets.UTF_8;
import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;

import java.io.IOException;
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
    credentials.check(Address.parseAll(List.of("127.0.0.1:1", "http://[::1]:1/", "")));
    assertThrows(IOException.class, () -> credentials.check(List.of(Address.parse("127.0.0.1.invalid:1"))));
    assertFalse(credentials.toString().contains("secret"));
  }

  @Test
  void filesAsEditorsSaveThemAreTheSame(@TempDir Path directory) throws IOException {
    for (var charset : List.of(UTF_8, UTF_16LE, UTF_16BE)) {
      Files.writeString(directory.resolve("token"), "\uFEFF\r\nsecret \r\n\r\n", charset);
      assertEquals("secret", Credentials.NONE.readAgain(directory).token());
    }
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
