package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;
import org.springframework.cloud.context.environment.EnvironmentChangeEvent;
import org.springframework.cloud.context.refresh.ContextRefresher;

/** What {@code POST /actuator/refresh} does to imports. */
class RefreshTest extends WithApplication {
  @Test
  void refreshKeepsTheValuesAndTheStateOfTheFollower() throws Exception {
    node.write(1, Map.of("app.db", "real"));
    file("application.properties", "db=local", "spring.config.import=optional:dtkv:app");
    start();
    waitUntil(() -> source("dtkv:app").isCurrent());
    assertEquals(Set.of(), refresh());
    assertTrue(source("dtkv:app").isCurrent());

    node.forbid(key -> true);
    waitUntil(() -> !source("dtkv:app").isCurrent());
    assertEquals(Set.of(), refresh());
    assertEquals("real", property("db"));
    assertFalse(source("dtkv:app").isCurrent());

    node.forbid(key -> false);
    waitUntil(() -> source("dtkv:app").isCurrent());
  }

  @Test
  void refreshReadsAnImportThatIsNotFollowedOrElseKeepsIt() throws Exception {
    node.write(1, Map.of("app.db", "old"));
    file("application.properties", "dtkv.follow=false", "spring.config.import=optional:dtkv:app");
    start();
    node.write(1, Map.of("app.db", "new"));
    assertEquals(Set.of("db"), refresh());

    node.forbid(key -> true);
    refresh();
    assertEquals("new", property("db"));
    assertTrue(hasWarned("keeping the last values of dtkv:app"), warnings.toString());
  }

  @Test
  void importThatARefreshHasFoundIsFollowed() throws Exception {
    node.write(1, Map.of("app.db", "old", "other.mode", "old"));
    file("application.properties", "spring.config.import=dtkv:app");
    start();
    file("application.properties", "spring.config.import=dtkv:app,dtkv:other");
    refresh();
    node.write(1, Map.of("app.db", "new", "other.mode", "new"));
    waitUntil(() -> property("db").equals("new") && property("mode").equals("new"));
  }

  @Test
  void changeIsNeverBoundWhileARefreshBinds() throws Exception {
    node.write(1, Map.of("app.db", "old"));
    file("application.properties", "spring.config.import=dtkv:app");
    start();
    var refresher = context.getBean(ContextRefresher.class);
    var excludesRefreshes = new CompletableFuture<Boolean>();
    listen(EnvironmentChangeEvent.class, event -> excludesRefreshes.complete(Thread.holdsLock(refresher)));
    node.write(1, Map.of("app.db", "new"));
    assertTrue(excludesRefreshes.get());
  }

  private Set<String> refresh() {
    return context.getBean(ContextRefresher.class).refresh();
  }
}
