package dev.dtkv.spring;

import java.time.Duration;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;

/** The properties of imports by their {@link Directory#identity}, and when all were last confirmed current. */
record Snapshot(Map<String, Map<String, String>> imports, Instant confirmedAt) {
  // A clock that is corrected may step back a little.
  private static final Duration CLOCK_TOLERANCE = Duration.ofMinutes(1);

  /**
   * Takes a snapshot, or returns empty if an import is behind. An optional import without values is exempt, because it
   * may never be readable.
   */
  static Optional<Snapshot> of(
      List<DtkvPropertySource> sources, Function<DtkvPropertySource, Optional<Instant>> confirmedAt) {
    var imports = new LinkedHashMap<String, Map<String, String>>();
    var times = new ArrayList<Instant>();
    for (var source : sources) {
      var time = confirmedAt.apply(source);
      var values = source.values();
      if (time.isEmpty() && !(source.directory.mayBeMissing && values.isEmpty())) {
        return Optional.empty();
      }
      time.ifPresent(times::add);
      imports.put(source.directory.identity(), values);
    }
    return times.stream().min(Instant::compareTo).map(oldest -> new Snapshot(imports, oldest));
  }

  Duration age() {
    return Duration.between(confirmedAt, Instant.now());
  }

  boolean isFromTheFuture() {
    return age().plus(CLOCK_TOLERANCE).isNegative();
  }

  String describeAge() {
    String confirmed = "last confirmed current at " + confirmedAt.truncatedTo(ChronoUnit.SECONDS);
    return isFromTheFuture() ? confirmed + ", which is in the future, so its age is unknown"
        : confirmed + ", " + describe(age().isNegative() ? Duration.ZERO : age()) + " ago";
  }

  /** Like {@code 2h5m1s}. */
  static String describe(Duration duration) {
    var rounded = duration.toSeconds() > 0 ? duration.withNanos(0) : duration.truncatedTo(ChronoUnit.MILLIS);
    return rounded.toString().substring("PT".length()).toLowerCase(Locale.ROOT);
  }
}
