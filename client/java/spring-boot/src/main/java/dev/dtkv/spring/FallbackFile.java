package dev.dtkv.spring;

import com.google.protobuf.CodedInputStream;
import com.google.protobuf.CodedOutputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.LinkOption;
import java.nio.file.Path;
import java.nio.file.attribute.FileTime;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.time.Instant;
import java.util.Arrays;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;

/**
 * Stores a snapshot. Later confirmations that it is still current go to a small second file, which identifies the
 * contents by their digest. The modification time cannot serve for that, because a copy of the file gets a new one.
 *
 * <p>Both files have a marker, a format number, a time in milliseconds, a payload, and the SHA-256 of all that.
 */
final class FallbackFile {
  private static final byte[] MARKER = {'D', 'K', 'F'};
  private static final byte FORMAT = 1;
  private static final int HEADER_BYTES = MARKER.length + Byte.BYTES + Long.BYTES;
  private static final int DIGEST_BYTES = 32;

  private final Path path;
  private final Path confirmation;
  // The last write of this object.
  private Map<String, Map<String, String>> written;
  private byte[] writtenDigest;
  private FileTime modifiedAt;

  private record Stamped(Instant time, byte[] payload) {}

  FallbackFile(Path path) {
    this.path = path;
    confirmation = Path.of(path + ".confirmed");
  }

  Snapshot read() throws IOException {
    var contents = readStamped(path);
    return new Snapshot(decode(contents.payload), confirmedAt(contents));
  }

  /** Writes the contents only if they have changed, or if the file has been removed or modified. */
  void write(Snapshot snapshot) throws IOException {
    if (!snapshot.imports().equals(written) || !Files.exists(path)
        || !Files.getLastModifiedTime(path).equals(modifiedAt)) {
      written = null;
      byte[] payload = encode(snapshot.imports());
      writeStamped(path, snapshot.confirmedAt(), payload);
      modifiedAt = Files.getLastModifiedTime(path);
      writtenDigest = digest(payload, payload.length);
      written = snapshot.imports();
    }
    writeStamped(confirmation, snapshot.confirmedAt(), writtenDigest);
  }

  private Instant confirmedAt(Stamped contents) {
    try {
      var latest = readStamped(confirmation);
      boolean matches = Arrays.equals(latest.payload, digest(contents.payload, contents.payload.length));
      return matches ? latest.time : contents.time;
    } catch (IOException unusable) {
      // This is safe: the contents only seem older than they are.
      return contents.time;
    }
  }

  private static void writeStamped(Path file, Instant time, byte[] payload) throws IOException {
    if (Files.isRegularFile(file, LinkOption.NOFOLLOW_LINKS)) {
      // A mistyped path must not overwrite an unrelated file.
      try (var input = Files.newInputStream(file)) {
        requireMarker(file, input.readNBytes(MARKER.length));
      }
    }
    var buffer = ByteBuffer.allocate(HEADER_BYTES + payload.length + DIGEST_BYTES);
    buffer.put(MARKER).put(FORMAT).putLong(time.toEpochMilli()).put(payload);
    PrivateFile.write(file, buffer.put(digest(buffer.array(), buffer.position())).array());
  }

  private static Stamped readStamped(Path file) throws IOException {
    byte[] bytes = PrivateFile.read(file);
    requireMarker(file, bytes);
    int end = bytes.length - DIGEST_BYTES;
    if (end < HEADER_BYTES || !Arrays.equals(digest(bytes, end), Arrays.copyOfRange(bytes, end, bytes.length))) {
      throw new IOException("it is damaged");
    }
    var header = ByteBuffer.wrap(bytes).position(MARKER.length);
    if (header.get() != FORMAT) {
      throw new IOException("it has the format of another version of this module");
    }
    return new Stamped(Instant.ofEpochMilli(header.getLong()), Arrays.copyOfRange(bytes, HEADER_BYTES, end));
  }

  /** Throws unless the bytes begin with the marker. A file that is truncated within the marker passes. */
  private static void requireMarker(Path file, byte[] bytes) throws IOException {
    int length = Math.min(bytes.length, MARKER.length);
    if (!Arrays.equals(bytes, 0, length, MARKER, 0, length)) {
      throw new IOException(file.getFileName() + " is damaged or has other content; remove it, or choose another path");
    }
  }

  private static byte[] encode(Map<String, Map<String, String>> imports) throws IOException {
    var bytes = new ByteArrayOutputStream();
    var output = CodedOutputStream.newInstance(bytes);
    for (var entry : imports.entrySet()) {
      output.writeStringNoTag(entry.getKey());
      output.writeUInt32NoTag(entry.getValue().size());
      for (var property : entry.getValue().entrySet()) {
        output.writeStringNoTag(property.getKey());
        output.writeStringNoTag(property.getValue());
      }
    }
    output.flush();
    return bytes.toByteArray();
  }

  private static Map<String, Map<String, String>> decode(byte[] payload) throws IOException {
    var imports = new LinkedHashMap<String, Map<String, String>>();
    for (var input = CodedInputStream.newInstance(payload); !input.isAtEnd(); ) {
      var properties = new LinkedHashMap<String, String>();
      imports.put(input.readString(), Collections.unmodifiableMap(properties));
      for (int left = input.readUInt32(); left > 0; left--) {
        properties.put(input.readString(), input.readString());
      }
    }
    return imports;
  }

  private static byte[] digest(byte[] bytes, int length) {
    try {
      var digest = MessageDigest.getInstance("SHA-256");
      digest.update(bytes, 0, length);
      return digest.digest();
    } catch (NoSuchAlgorithmException error) {
      throw new IllegalStateException("this Java runtime lacks SHA-256", error);
    }
  }
}
