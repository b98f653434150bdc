package example;

import dev.dtkv.spring.DtkvChangeEvent;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.boot.context.event.ApplicationReadyEvent;
import org.springframework.boot.context.properties.ConfigurationPropertiesScan;
import org.springframework.context.event.EventListener;
import org.springframework.core.env.Environment;

/** Takes its configuration from the directory {@code app}, and prints it at the start and after each change. */
@SpringBootApplication
@ConfigurationPropertiesScan
public class Shop {
  private final Environment environment;
  private final ShopProperties properties;
  private final Greeter greeter;

  Shop(Environment environment, ShopProperties properties, Greeter greeter) {
    this.environment = environment;
    this.properties = properties;
    this.greeter = greeter;
  }

  public static void main(String[] args) {
    SpringApplication.run(Shop.class, args);
  }

  @EventListener
  void onChange(DtkvChangeEvent event) {
    System.out.println("changed: " + event.names());
    print();
  }

  @EventListener(ApplicationReadyEvent.class)
  void print() {
    System.out.println("environment: " + environment.getProperty("shop.greeting", "none"));
    System.out.println("greeter: " + greeter.greet());
    System.out.println("properties: " + properties.getServers() + ", " + properties.getMaxItems() + " items");
  }
}
