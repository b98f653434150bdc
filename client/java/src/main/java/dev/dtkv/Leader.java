package dev.dtkv;

import com.google.protobuf.ByteString;
import java.util.Comparator;
import java.util.Map;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** The winner of an election: the value that it has published, and its fencing token. */
public record Leader(String value, long token) {
  static String prefix(String election) {
    return election + ".leader-";
  }

  /** The node of an earlier leader can outlive its lock, so the highest token wins. */
  static Optional<Leader> among(String election, Map<String, ByteString> values) {
    var name = Pattern.compile(Pattern.quote(prefix(election)) + "(\\d{1,18})");
    return values.keySet().stream().map(name::matcher).filter(Matcher::matches)
        .map(match -> new Leader(values.get(match.group()).toStringUtf8(), Long.parseLong(match.group(1))))
        .max(Comparator.comparingLong(Leader::token));
  }
}
