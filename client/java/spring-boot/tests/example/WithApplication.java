package example;

import ch.qos.logback.classic.Level;
import ch.qos.logback.classic.Logger;
import ch.qos.logback.classic.spi.ILoggingEvent;
import ch.qos.logback.core.AppenderBase;
import dev.dtkv.spring.DtkvPropertySource;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.function.BooleanSupplier;
import java.util.function.Consumer;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.slf4j.LoggerFactory;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.context.event.ApplicationEnvironmentPreparedEvent;
import org.springframework.boot.context.properties.ConfigurationProperties;
import org.springframework.boot.context.properties.EnableConfigurationProperties;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.PayloadApplicationEvent;
import org.springframework.util.ClassUtils;
import org.springframework.util.ReflectionUtils;
import org.springframework.validation.Errors;
import org.springframework.validation.Validator;

/** Gives each test a node, and starts an application with Spring Cloud and Actuator on the files that it writes. */
@Timeout(60)
abstract class WithApplication {
  final List<String> warnings = new CopyOnWriteArrayList<>();
  FakeNode node;
  ConfigurableApplicationContext context;
  @TempDir
  private Path config;

  @EnableAutoConfiguration
  @EnableConfigurationProperties(Shop.class)
  static final class Application {}

  @ConfigurationProperties("shop")
  static final class Shop implements Validator {
    private final Map<String, String> prices = new ConcurrentHashMap<>();
    private volatile int maxItems = 10;

    public Map<String, String> getPrices() {
      return prices;
    }

    public int getMaxItems() {
      return maxItems;
    }

    public void setMaxItems(int maxItems) {
      this.maxItems = maxItems;
    }

    @Override
    public boolean supports(Class<?> type) {
      return type == Shop.class;
    }

    @Override
    public void validate(Object shop, Errors errors) {
      if (((Shop) shop).maxItems < 1) {
        errors.reject("at least one item");
      }
    }
  }

  @BeforeEach
  void startNode() throws IOException {
    node = new FakeNode();
  }

  @AfterEach
  void stop() {
    if (context != null) {
      context.close();
    }
    node.close();
  }

  /** Writes a file that names group 1, unless its lines name another. */
  void file(String name, String... lines) throws IOException {
    Files.writeString(config.resolve(name), "dtkv.group=1\n" + String.join("\n", lines));
  }

  void start(String... arguments) {
    start(new SpringApplication(Application.class), arguments);
  }

  void start(SpringApplication application, String... arguments) {
    var all = new ArrayList<>(List.of(arguments));
    all.add("--dtkv.endpoints=" + node.address());
    all.add("--spring.config.location=" + config.toUri());
    all.add("--spring.main.banner-mode=off");
    // Boot resets the logging for each application, so the appender comes after that.
    application.addListeners(event -> {
      if (event instanceof ApplicationEnvironmentPreparedEvent) {
        captureWarnings();
      }
    });
    context = application.run(all.toArray(String[]::new));
  }

  String property(String name) {
    return context.getEnvironment().getProperty(name, "none");
  }

  DtkvPropertySource source(String name) {
    return (DtkvPropertySource) context.getEnvironment().getPropertySources().get(name);
  }

  /** By reflection, because these tests are also compiled for Spring Boot 3, which lacks the interface. */
  String health() {
    Object indicator = context.getBean("dtkvHealthIndicator");
    var method = ClassUtils.getMethod(indicator.getClass().getInterfaces()[0], "health", new Class<?>[0]);
    return ReflectionUtils.invokeMethod(method, indicator).toString();
  }

  boolean hasWarned(String text) {
    return warnings.stream().anyMatch(warning -> warning.contains(text));
  }

  <T> void listen(Class<T> type, Consumer<T> listener) {
    context.addApplicationListener(event -> {
      Object content = event instanceof PayloadApplicationEvent<?> wrapper ? wrapper.getPayload() : event;
      if (type.isInstance(content)) {
        listener.accept(type.cast(content));
      }
    });
  }

  static void waitUntil(BooleanSupplier condition) throws InterruptedException {
    while (!condition.getAsBoolean()) {
      Thread.sleep(10);
    }
  }

  private void captureWarnings() {
    var appender = new AppenderBase<ILoggingEvent>() {
      @Override
      protected void append(ILoggingEvent event) {
        if (event.getLevel().isGreaterOrEqual(Level.WARN)) {
          warnings.add(event.getFormattedMessage());
        }
      }
    };
    appender.start();
    ((Logger) LoggerFactory.getLogger("dev.dtkv")).addAppender(appender);
  }
}
