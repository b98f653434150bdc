package dev.dtkv.spring;

import com.google.protobuf.ByteString;
import dev.dtkv.Cache;
import java.nio.file.Path;
import java.time.Instant;
import java.util.Comparator;
import java.util.HashMap;
import java.util.IdentityHashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.SortedMap;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;
import org.springframework.context.ApplicationEvent;
import org.springframework.context.ApplicationListener;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.SmartLifecycle;

/** Keeps all imports of one context current while it runs. It applies each write once, to all imports together. */
final class Follower implements SmartLifecycle, ApplicationListener<ApplicationEvent> {
  static final String NOT_FOLLOWED = "the import is not followed now";
  // Static, because a refresh loads the imports into a separate environment, which cannot reach the context.
  private static final Set<Follower> RUNNING = ConcurrentHashMap.newKeySet();

  private final ConfigurableApplicationContext context;
  private final CloudRefresh cloud;
  private final Announcer announcer;
  // Separate from the lifecycle's lock, so that a hanging listener cannot block the shutdown.
  private final Object updateLock = new Object();
  // Both maps compare by identity, because property sources are equal if their names are.
  private volatile Map<DtkvPropertySource, Mirror> mirrors = Map.of();
  // Replaced as a whole, so that readers never see a write in only one import.
  private volatile Map<DtkvPropertySource, State> states = Map.of();
  private Optional<Saver> saver = Optional.empty();

  private record State(Map<String, String> values, Cache cache) {}

  Follower(ConfigurableApplicationContext context) {
    this.context = context;
    cloud = new CloudRefresh(context);
    announcer = new Announcer(context, cloud, this::isRunning);
  }

  /** The source that a context has for this directory, if the calling thread is refreshing that context. */
  static Optional<DtkvPropertySource> beforeRefresh(Directory directory) {
    return RUNNING.stream()
        .filter(follower -> follower.cloud.isRefreshingOnThisThread())
        .flatMap(follower -> DtkvPropertySource.allIn(follower.context.getEnvironment()).stream())
        .filter(source -> source.directory.equals(directory))
        .findFirst();
  }

  /** Whether the calling thread is refreshing a context that has imports. */
  static boolean isRefreshing() {
    return RUNNING.stream().anyMatch(follower -> follower.cloud.isRefreshingOnThisThread());
  }

  @Override
  public synchronized void start() {
    cloud.findRefresher();
    RUNNING.add(this);
    followImports();
  }

  @Override
  public void stop() {
    // Not under the lock: the saver's last write waits for a running update, which may need the lock.
    beginStop().ifPresent(Saver::close);
    finishStop();
  }

  private synchronized Optional<Saver> beginStop() {
    RUNNING.remove(this);
    var last = saver;
    saver = Optional.empty();
    return last;
  }

  private synchronized void finishStop() {
    if (!isRunning()) {
      replaceMirrors(Map.of());
    }
  }

  @Override
  public boolean isRunning() {
    return RUNNING.contains(this);
  }

  /** A refresh may have found other imports in the files of the application. */
  @Override
  public void onApplicationEvent(ApplicationEvent event) {
    if (CloudRefresh.isEnvironmentChange(event)) {
      followImports();
    }
  }

  Optional<Map<String, String>> values(DtkvPropertySource source) {
    return Optional.ofNullable(states.get(source)).map(State::values);
  }

  Optional<String> problem(DtkvPropertySource source) {
    var mirror = mirrors.get(source);
    var state = states.get(source);
    if (mirror == null) {
      return Optional.of(NOT_FOLLOWED);
    }
    return mirror.problem(source.directory.key)
        .or(() -> state == null ? Optional.of(NOT_FOLLOWED) : state.cache.problem());
  }

  private synchronized void followImports() {
    if (!isRunning()) {
      return;
    }
    var sources = DtkvPropertySource.allIn(context.getEnvironment()).stream()
        .filter(source -> source.directory.options.follow() && source.join(this)).toList();
    boolean isUnchanged = sources.size() == mirrors.size() && sources.stream().allMatch(mirrors::containsKey);
    if (!isUnchanged) {
      replaceMirrors(mirrorsFor(sources));
    }
    if (saver.isEmpty() && !importsByFile().isEmpty()) {
      saver = Optional.of(new Saver(this::snapshots));
      saver.get().start();
    }
  }

  private Map<Path, List<DtkvPropertySource>> importsByFile() {
    return DtkvPropertySource.allIn(context.getEnvironment()).stream()
        .filter(source -> source.directory.options.fallbackFile().isPresent())
        .collect(Collectors.groupingBy(source -> source.directory.options.fallbackFile().orElseThrow()));
  }

  private Map<Path, Snapshot> snapshots(boolean isLast) {
    // The lock keeps half-applied writes out. It also prevents confirmations while a hanging listener blocks updates.
    synchronized (updateLock) {
      var snapshots = new HashMap<Path, Snapshot>();
      importsByFile().forEach((path, sources) -> Snapshot.of(sources, source -> confirmedAt(source, isLast))
          .ifPresent(snapshot -> snapshots.put(path, snapshot)));
      return snapshots;
    }
  }

  private Optional<Instant> confirmedAt(DtkvPropertySource source, boolean isLast) {
    // A short job may end before its caches are open.
    boolean wasNeverFollowed = isLast && states.isEmpty() && mirrors.containsKey(source);
    if (!source.directory.options.follow() || wasNeverFollowed) {
      return source.loaded().readAt();
    }
    return problem(source).isEmpty() ? Optional.of(Instant.now()) : Optional.empty();
  }

  private Map<DtkvPropertySource, Mirror> mirrorsFor(List<DtkvPropertySource> sources) {
    var byClient = sources.stream().collect(Collectors.groupingBy(
        source -> List.of(source.directory.options.origin(), source.directory.options.credentials())));
    var created = new IdentityHashMap<DtkvPropertySource, Mirror>();
    for (var group : byClient.values()) {
      var keys = group.stream().map(source -> source.directory.key).toList();
      var options = group.stream().map(source -> source.directory.options).max(Comparator.comparing(Options::timeout));
      boolean isFromFile = group.stream().anyMatch(DtkvPropertySource::isFromFile);
      var mirror = new Mirror(options.orElseThrow(), keys, isFromFile, this::update);
      group.forEach(source -> created.put(source, mirror));
    }
    return created;
  }

  private void replaceMirrors(Map<DtkvPropertySource, Mirror> next) {
    var previous = mirrors;
    mirrors = next;
    previous.values().forEach(Mirror::close);
    Set.copyOf(next.values()).forEach(Mirror::start);
  }

  private void update() {
    synchronized (updateLock) {
      var latest = readCaches();
      var changes = new LinkedHashMap<DtkvPropertySource, Set<String>>();
      for (var source : DtkvPropertySource.allIn(context.getEnvironment())) {
        if (latest.containsKey(source) && !source.isHidden()) {
          changes.put(source, Names.differences(source.snapshot(), latest.get(source).values));
        }
      }
      changes.values().removeIf(Set::isEmpty);
      latest.keySet().stream().filter(DtkvPropertySource::isFromFile).forEach(announcer::announceReturn);
      // An import whose cache is not open keeps its last values.
      var next = new IdentityHashMap<>(states);
      next.putAll(latest);
      states = next;
      announcer.announce(changes);
    }
  }

  private Map<DtkvPropertySource, State> readCaches() {
    // Imports that share a cache must also share its snapshot.
    var snapshots = new HashMap<Cache, SortedMap<String, ByteString>>();
    var latest = new IdentityHashMap<DtkvPropertySource, State>();
    mirrors.forEach((source, mirror) -> {
      var cache = mirror.caches().get(source.directory.key);
      if (cache != null) {
        var snapshot = snapshots.computeIfAbsent(cache, Cache::snapshot);
        latest.put(source, new State(Names.properties(source.directory.key, snapshot), cache));
      }
    });
    return latest;
  }
}
