package dev.dtkv.spring;

import java.util.Map;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.BooleanSupplier;
import java.util.stream.Collectors;
import org.apache.commons.logging.Log;
import org.apache.commons.logging.LogFactory;
import org.springframework.context.ApplicationContext;

/** Passes a change on to the application: to its beans once, and then to its listeners for each import. */
final class Announcer {
  // Logs as Follower, because applications know these messages under that name.
  private static final Log LOG = LogFactory.getLog(Follower.class);

  private final ApplicationContext context;
  private final CloudRefresh cloud;
  private final BooleanSupplier isRunning;

  Announcer(ApplicationContext context, CloudRefresh cloud, BooleanSupplier isRunning) {
    this.context = context;
    this.cloud = cloud;
    this.isRunning = isRunning;
  }

  /** {@code changes} has the names of the changed properties of each import. */
  void announce(Map<DtkvPropertySource, Set<String>> changes) {
    if (changes.isEmpty()) {
      return;
    }
    String imports = changes.keySet().stream().map(DtkvPropertySource::getName).collect(Collectors.joining(" and "));
    var allNames = new TreeSet<String>();
    changes.values().forEach(allNames::addAll);
    LOG.info("properties of " + imports + " have changed: " + allNames.size());
    if (cloud.isPresent()) {
      isolate(imports, () -> cloud.rebind(allNames));
      isolate(imports, cloud::refreshScope);
    }
    changes.forEach((source, names) ->
        isolate(source.getName(), () -> context.publishEvent(new DtkvChangeEvent(source, names))));
  }

  void announceReturn(DtkvPropertySource source) {
    LOG.info(source.getName() + " has left the fallback file, and follows the store again");
  }

  /**
   * Runs a step and logs its failure, so that a value that one bean refuses does not keep the change from the others.
   */
  private void isolate(String imports, Runnable step) {
    try {
      step.run();
    } catch (Throwable error) {
      String message = "the application has failed to take a change of " + imports;
      if (isRunning.getAsBoolean()) {
        LOG.error(message, error);
      } else {
        // The application is shutting down, so the failure is expected.
        LOG.debug(message, error);
      }
    }
  }
}
