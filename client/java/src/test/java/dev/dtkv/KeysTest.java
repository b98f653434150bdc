package dev.dtkv;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import com.google.protobuf.ByteString;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Set;
import org.junit.jupiter.api.Test;

class KeysTest {
  @Test
  void agreesWithTheOtherClients() throws IOException {
    var rows = Files.readAllLines(Path.of("../contract/tests/names.tsv")).stream()
        .filter(line -> !line.startsWith("#")).map(line -> line.split("\t")).toList();
    assertFalse(rows.isEmpty());
    for (String[] row : rows) {
      var bytes = ByteString.fromHex(row[1]);
      String raw = Keys.decode(bytes);
      assertEquals(bytes, Keys.encode(raw));
      boolean isName = Set.of("name", "unescape").contains(row[0]);
      assertEquals(raw, isName ? Keys.unescape(row[2]) : Keys.keyToPath(row[2], "/"));
      if (Set.of("name", "path").contains(row[0])) {
        assertEquals(row[2], isName ? Keys.escape(raw) : Keys.pathToKey(raw, "/"));
      }
    }
  }

  @Test
  void halfOfASurrogatePairIsNoRawByte() {
    String name = Character.toString(0x1F4A1);
    assertEquals(name, Keys.escape(name));
    assertEquals(ByteString.copyFromUtf8(name), Keys.encode(name));
  }
}
