package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.dtkv.spring.DtkvChangeEvent;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.LinkedBlockingQueue;
import org.junit.jupiter.api.Test;
import org.springframework.cloud.context.environment.EnvironmentChangeEvent;
import org.springframework.cloud.context.refresh.ContextRefresher;

/** Which store an import reads, and how the changes of several imports arrive. */
class ImportsTest extends WithApplication {
  @Test
  void profileImportsTheSameDirectoryFromItsOwnStore() throws Exception {
    node.write(1, Map.of("app.db", "dev", "app.shop.prices.tea", "0"));
    node.write(2, Map.of("app.db", "prod"));
    file("application.properties", "dtkv.group=1", "spring.config.import=dtkv:app");
    file("application-prod.properties", "dtkv.group=2", "spring.config.import=dtkv:app");
    start("--spring.profiles.active=prod");
    assertEquals("prod", property("db"));
    assertEquals(Map.of(), context.getBean(Shop.class).getPrices());

    node.write(2, Map.of("app.db", "new"));
    waitUntil(() -> property("db").equals("new"));
    assertEquals("none", property("shop.prices.tea"));
  }

  @Test
  void refreshBringsNoPropertiesOfAnotherStore() throws Exception {
    node.write(1, Map.of("app.debug", "true"));
    node.write(2, Map.of("app.db", "prod"));
    file("application.properties", "dtkv.follow=false", "spring.config.import=dtkv:app");
    file("application-prod.properties", "dtkv.group=2", "spring.config.import=dtkv:app");
    start("--spring.profiles.active=prod");
    assertEquals(Set.of(), context.getBean(ContextRefresher.class).refresh());
    assertEquals("prod none", property("db") + " " + property("debug"));
  }

  @Test
  void profileNeverStartsOnThePropertiesOfAnotherStore() throws Exception {
    node.write(1, Map.of("app.db", "dev"));
    node.write(2, Map.of("app.db", "prod", "other.db", "prod"));
    file("application.properties", "spring.config.import=optional:dtkv:app");
    for (String line : List.of("", "spring.config.import=dtkv:other")) {
      file("application-prod.properties", "dtkv.group=2", line);
      var error = assertThrows(IllegalStateException.class, () -> start("--spring.profiles.active=prod"));
      assertTrue(error.getMessage().contains("although a later source names group 2"), error.getMessage());
    }
  }

  @Test
  void settingsInTheStoreNameNoStore() throws Exception {
    node.write(1, Map.of("app.db", "real", "app.dtkv.group", "2", "app.dtkv.endpoints", "former:9332"));
    file("application.properties", "dtkv.group=1", "spring.config.import=dtkv:app");
    start();
    assertEquals("real", property("db"));
  }

  @Test
  void importNeedsAKeyspaceOrGroupEvenIfItIsOptional() throws Exception {
    node.write(1, Map.of("app.db", "of another team"));
    file("application.properties", "dtkv.group=", "spring.config.import=optional:dtkv:app");
    String message = assertThrows(IllegalStateException.class, this::start).getMessage();
    assertTrue(message.contains("DTKV_KEYSPACE") && message.contains("DTKV_GROUP"), message);
  }

  @Test
  void beanRefusesAnInvalidValueAndLosesARemovedOne() throws Exception {
    node.write(1, Map.of("app.db", "real", "app.shop.max-items", "5"));
    file("application.properties", "spring.config.import=dtkv:app");
    start();
    var shop = context.getBean(Shop.class);
    node.write(1, Map.of("app.shop.max-items", "0"));
    waitUntil(() -> hasWarned("has failed to take a change"));
    assertEquals(5, shop.getMaxItems());
    node.remove(1, "app.shop.max-items");
    waitUntil(() -> shop.getMaxItems() == 10);
  }

  @Test
  void documentOfAProfileChoosesTheStore() throws Exception {
    node.write(2, Map.of("app.db", "prod"));
    file("application.properties", "spring.config.import=dtkv:app",
        "#---", "spring.config.activate.on-profile=prod", "dtkv.group=2");
    start("--spring.profiles.active=prod");
    assertEquals("prod", property("db"));
    assertEquals(List.of(), warnings);
  }

  @Test
  void writeToTwoImportsIsAppliedOnceAndAsAWhole() throws Exception {
    node.write(1, Map.of("common.user", "0", "app.password", "0"));
    file("application.properties", "spring.config.import=dtkv:common,dtkv:app");
    start();
    waitUntil(() -> source("dtkv:common").isCurrent() && source("dtkv:app").isCurrent());
    var rebinds = new CopyOnWriteArrayList<Set<String>>();
    var seen = new LinkedBlockingQueue<String>();
    listen(EnvironmentChangeEvent.class, event -> rebinds.add(event.getKeys()));
    listen(DtkvChangeEvent.class, event -> seen.add(property("user") + " " + property("password")));

    node.write(1, Map.of("common.user", "1", "app.password", "1"));
    assertEquals(List.of("1 1", "1 1"), List.of(seen.take(), seen.take()));
    assertEquals(List.of(Set.of("user", "password")), rebinds);

    node.write(1, Map.of("app.shop.prices.tea", "3"));
    seen.take();
    assertEquals(Map.of("tea", "3"), context.getBean(Shop.class).getPrices());
  }

  @Test
  void forbiddenOptionalImportHoldsUpNoOther() throws Exception {
    node.write(1, Map.of("app.db", "old", "secret.key", "known"));
    node.forbid("secret"::equals);
    file("application.properties", "spring.config.import=dtkv:app,optional:dtkv:secret");
    start();
    node.write(1, Map.of("app.db", "new"));
    waitUntil(() -> property("db").equals("new") && hasWarned("cannot follow dtkv:secret"));
    assertFalse(source("dtkv:secret").isCurrent());

    node.forbid(key -> false);
    waitUntil(() -> property("key").equals("known"));
  }

  @Test
  void errorOfAListenerIsLoggedAndLaterChangesArrive() throws Exception {
    node.write(1, Map.of("app.db", "0"));
    file("application.properties", "spring.config.import=dtkv:app");
    start();
    listen(DtkvChangeEvent.class, event -> {
      throw new NoClassDefFoundError("planted by the test");
    });
    node.write(1, Map.of("app.db", "1"));
    waitUntil(() -> hasWarned("has failed to take a change of dtkv:app"));
    node.write(1, Map.of("app.db", "2"));
    waitUntil(() -> property("db").equals("2"));
  }
}
