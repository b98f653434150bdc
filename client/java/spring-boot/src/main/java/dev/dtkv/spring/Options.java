package dev.dtkv.spring;

import dev.dtkv.Client;
import dev.dtkv.Store;
import java.nio.file.Path;
import java.time.Duration;
import java.util.List;
import org.springframework.boot.context.properties.bind.Bindable;
import org.springframework.boot.context.properties.bind.Binder;

/** The properties below {@code dtkv}. Spring also finds them in variables like {@code DTKV_ENDPOINTS}. */
record Options(List<String> endpoints, String keyspace, int group, String credentials, Duration timeout,
    boolean follow) {
  static Options bind(Binder binder) {
    return new Options(
        binder.bind("dtkv.endpoints", Bindable.listOf(String.class)).orElse(List.of()),
        binder.bind("dtkv.keyspace", String.class).orElse("").strip(),
        binder.bind("dtkv.group", Integer.class).orElse(1),
        binder.bind("dtkv.credentials", String.class).orElse("").strip(),
        binder.bind("dtkv.timeout", Duration.class).orElse(Duration.ofMinutes(1)),
        binder.bind("dtkv.follow", Boolean.class).orElse(true));
  }

  Client connect() {
    var builder = Client.builder().addresses(endpoints.toArray(String[]::new)).timeout(timeout);
    if (!credentials.isEmpty()) {
      builder.credentials(Path.of(credentials));
    }
    return builder.connect();
  }

  Store store(Client client) {
    return keyspace.isEmpty() ? client.group(group) : client.keyspace(keyspace);
  }

  String describeStore() {
    return keyspace.isEmpty() ? "group " + group + " (dtkv.keyspace is not set)" : "the keyspace " + keyspace;
  }
}
