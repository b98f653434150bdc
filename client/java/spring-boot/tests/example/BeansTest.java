package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import dev.dtkv.Client;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringApplication;
import org.springframework.context.annotation.Bean;
import org.springframework.core.env.Environment;

/** The client, the health indicator, and the switch for the whole module. */
class BeansTest extends WithApplication {
  static final class OwnClient {
    @Bean
    Client own(Environment environment) {
      return Client.connect(environment.getProperty("dtkv.endpoints"));
    }
  }

  @Test
  void disabledModuleNeedsNoStore() throws Exception {
    node.forbid(key -> true);
    file("application.properties", "db=local", "spring.config.import=dtkv:app");
    start("--dtkv.enabled=false", "--management.health.dtkv.enabled=true");
    assertEquals("local", property("db"));
    assertEquals(List.of(), List.of(context.getBeanNamesForType(Client.class)));
    assertFalse(context.containsBean("dtkvHealthIndicator"));
  }

  @Test
  void clientConnectsWhenItIsNeededAndClosesWithTheApplication() throws Exception {
    node.write(1, Map.of("app.db", "real"));
    file("application.properties");
    start();
    assertFalse(context.containsBean("dtkvHealthIndicator"));
    assertFalse(context.getBeanFactory().containsSingleton(context.getBeanNamesForType(Client.class)[0]));
    var client = context.getBean(Client.class);
    assertEquals(1, client.group(1).list("app").count());
    context.close();
    assertTrue(client.isClosed());
  }

  @Test
  void clientYieldsToThatOfTheApplication() throws Exception {
    file("application.properties");
    start(new SpringApplication(Application.class, OwnClient.class));
    assertEquals(List.of("own"), List.of(context.getBeanNamesForType(Client.class)));
  }

  @Test
  void healthIsDownWhileAnImportIsBehind() throws Exception {
    node.write(1, Map.of("app.db", "real"));
    file("application.properties", "spring.config.import=dtkv:app", "management.health.dtkv.enabled=true");
    start();
    waitUntil(() -> health().startsWith("UP"));
    node.forbid(key -> true);
    waitUntil(() -> health().startsWith("DOWN {dtkv:app=FORBIDDEN"));
  }
}
