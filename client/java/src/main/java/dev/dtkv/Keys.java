package dev.dtkv;

import static java.nio.charset.StandardCharsets.UTF_8;

import com.google.protobuf.ByteString;
import java.nio.CharBuffer;
import java.util.HexFormat;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Turns any name or path into a valid key and back, as {@code dtkv import} and {@code dtkv export} do. */
public final class Keys {
  /** The reserved child in which an import keeps the value of a key that also has children. */
  public static final String OWN_VALUE = "%value";

  // A byte outside valid UTF-8 becomes this lone surrogate plus the byte, so that every key has its own string.
  private static final int RAW = 0xDC00;
  private static final Pattern SPECIAL = Pattern.compile("[\\x00-\\x20\\x7F.%\\x{DC80}-\\x{DCFF}]");
  private static final Pattern ESCAPED = Pattern.compile("%([0-9A-F]{2})");

  private Keys() {}

  /** Makes one segment of a key: {@code example.org} becomes {@code example%2Eorg}. */
  public static String escape(String name) {
    return name.isEmpty() ? "%"
        : SPECIAL.matcher(name).replaceAll(match -> "%%%02X".formatted(match.group().charAt(0) & 0xFF));
  }

  /** Reverses {@link #escape}. Text that is no escape sequence stays as it is. */
  public static String unescape(String name) {
    return name.equals("%") ? "" : decode(encode(ESCAPED.matcher(name).replaceAll(match -> {
      int value = HexFormat.fromHexDigits(match.group(1));
      return Matcher.quoteReplacement(Character.toString(value < 0x80 ? value : RAW + value));
    })));
  }

  /** Splits a path at the separator, and escapes each name: {@code a/b.c} becomes {@code a.b%2Ec}. */
  public static String pathToKey(String path, String separator) {
    var names = Stream.of(path.split(Pattern.quote(separator), -1));
    return path.isEmpty() ? "" : names.map(Keys::escape).collect(Collectors.joining("."));
  }

  /** Reverses {@link #pathToKey}, and drops a last segment {@link #OWN_VALUE}. */
  public static String keyToPath(String key, String separator) {
    String[] names = key.split("\\.", -1);
    int count = names[names.length - 1].equals(OWN_VALUE) ? names.length - 1 : names.length;
    return Stream.of(names).limit(count).map(Keys::unescape).collect(Collectors.joining(separator));
  }

  static String partition(String key, int depth) {
    return Stream.of(key.split("\\.", depth + 1)).limit(depth).collect(Collectors.joining("."));
  }

  static ByteString encode(String key) {
    if (key.codePoints().noneMatch(Keys::isRaw)) {
      return ByteString.copyFromUtf8(key);
    }
    return ByteString.copyFrom(key.codePoints()
        .mapToObj(point -> isRaw(point) ? new byte[] {(byte) point} : Character.toString(point).getBytes(UTF_8))
        .map(ByteString::copyFrom).toList());
  }

  static List<ByteString> encodeAll(List<String> keys) {
    return keys.stream().map(Keys::encode).toList();
  }

  static String decode(ByteString key) {
    var bytes = key.asReadOnlyByteBuffer();
    var text = CharBuffer.allocate(key.size());
    var decoder = UTF_8.newDecoder();
    while (decoder.decode(bytes, text, true).isError()) {
      text.put((char) (RAW + Byte.toUnsignedInt(bytes.get())));
    }
    return text.flip().toString();
  }

  private static boolean isRaw(int point) {
    return point >= RAW + 0x80 && point <= RAW + 0xFF;
  }
}
