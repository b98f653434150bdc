package example;

import java.util.List;
import org.springframework.boot.context.properties.ConfigurationProperties;

/** Spring Cloud binds these again after each change, on another thread than those that read them. */
@ConfigurationProperties("shop")
class ShopProperties {
  private volatile List<String> servers = List.of();
  private volatile int maxItems = 10;

  public List<String> getServers() {
    return servers;
  }

  public void setServers(List<String> servers) {
    this.servers = servers;
  }

  public int getMaxItems() {
    return maxItems;
  }

  public void setMaxItems(int maxItems) {
    this.maxItems = maxItems;
  }
}
