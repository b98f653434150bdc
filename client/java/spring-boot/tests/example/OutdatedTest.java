package example;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.util.Map;
import org.junit.jupiter.api.Tag;
import org.junit.jupiter.api.Test;
import org.springframework.boot.SpringBootVersion;

/** Runs with versions of Spring whose beans would keep removed or invalid values. */
@Tag("outdated")
class OutdatedTest extends WithApplication {
  @Test
  void startFailsAndNamesTheVersionThatIsNeeded() throws Exception {
    node.write(1, Map.of("app.db", "real"));
    file("application.properties", "spring.config.import=dtkv:app");
    String needed = SpringBootVersion.getVersion().startsWith("3.") ? "Spring Boot 4" : "spring-cloud-context 5.1";
    String message = assertThrows(IllegalStateException.class, this::start).getMessage();
    assertTrue(message.contains("needs " + needed), message);
  }
}
