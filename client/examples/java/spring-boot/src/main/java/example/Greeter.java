package example;

import org.springframework.beans.factory.annotation.Value;
import org.springframework.cloud.context.config.annotation.RefreshScope;
import org.springframework.stereotype.Component;

/** Spring Cloud makes this bean anew after each change. */
@Component
@RefreshScope
class Greeter {
  private final String greeting;

  Greeter(@Value("${shop.greeting:none}") String greeting) {
    this.greeting = greeting;
  }

  String greet() {
    return greeting;
  }
}
