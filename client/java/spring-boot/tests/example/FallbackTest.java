package example;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;
import static org.junit.jupiter.api.Assumptions.assumeTrue;

import dev.dtkv.v1.Failure.Reason;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.PosixFilePermissions;
import java.security.MessageDigest;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.io.TempDir;
import org.springframework.cloud.context.refresh.ContextRefresher;

/** Starts during an outage. */
class FallbackTest extends WithApplication {
  @TempDir
  private Path directory;
  private Path fallback;
  private Path confirmation;

  @BeforeEach
  void fillStore() {
    fallback = directory.resolve("state/config");
    confirmation = directory.resolve("state/config.confirmed");
    node.write(1, Map.of("app.db", "old", "common.user", "old"));
  }

  @Test
  void startsFromTheLastChangeAndFollowsTheStoreAgain() throws Exception {
    imports("dtkv:app");
    start();
    node.write(1, Map.of("app.db", "gr\u00fcn\n"));
    waitUntil(() -> !property("db").equals("old"));
    context.close();
    assertEquals("rw-------", PosixFilePermissions.toString(Files.getPosixFilePermissions(fallback)));

    beginOutage();
    node.write(1, Map.of("app.db", "new"));
    startImpatiently();
    assertEquals("gr\u00fcn\n", property("db"));
    assertFalse(source("dtkv:app").isCurrent());
    assertTrue(health().startsWith("DOWN {dtkv:app=the values are from the fallback file, last confirmed"), health());

    node.forbid(key -> false);
    waitUntil(() -> property("db").equals("new") && health().startsWith("UP"));
  }

  @Test
  void importsComeFromOneSnapshotWhicheverOfThemFails() throws Exception {
    save("dtkv:common,dtkv:app");
    node.write(1, Map.of("app.db", "new", "common.user", "new"));
    for (String failing : List.of("app", "common")) {
      node.fail(failing::equals, Reason.GROUP_NOT_READY);
      startImpatiently();
      waitUntil(() -> hasWarned("cannot follow dtkv:app") && hasWarned("cannot follow dtkv:common"));
      assertEquals("old old", property("db") + " " + property("user"));
      context.close();
      warnings.clear();
    }
  }

  @Test
  void profileWithItsOwnStoreStartsFromTheFile() throws Exception {
    node.write(2, Map.of("app.mode", "prod"));
    imports("dtkv:app");
    file("application-prod.properties", "dtkv.group=2", "spring.config.import=dtkv:app");
    start("--spring.profiles.active=prod");
    context.close();
    beginOutage();
    start("--spring.profiles.active=prod", "--dtkv.timeout=1s");
    assertEquals("prod none", property("mode") + " " + property("db"));
  }

  @Test
  void refusalIsNoOutage() throws Exception {
    save("dtkv:app");
    for (var reason : List.of(Reason.FORBIDDEN, Reason.UNAUTHENTICATED, Reason.KEYSPACE_NOT_FOUND)) {
      node.fail(key -> true, reason);
      assertStartFails("no outage");
    }
  }

  @Test
  void fileIsOnlyForTheSameStoreAndDirectories() throws Exception {
    save("dtkv:common,dtkv:app");
    beginOutage();
    assertStartFails("written for other", "--dtkv.group=2");
    imports("dtkv:app");
    assertStartFails("written for other");
    imports("dtkv:common,dtkv:app,optional:dtkv:more");
    assertStartFails("written for other");
    imports("optional:dtkv:app");
    startImpatiently();
    assertEquals("none", property("db"));
    context.close();

    imports("dtkv:common,dtkv:app");
    try (var first = node) {
      node = new FakeNode();
      assertFalse(first.address().equals(node.address()));
    }
    beginOutage();
    assertStartFails("written for other");
  }

  @Test
  void damagedOrExposedFileIsNotUsed() throws Exception {
    save("dtkv:app");
    beginOutage();
    byte[] bytes = Files.readAllBytes(fallback);
    bytes[bytes.length / 2] ^= 1;
    Files.write(fallback, bytes);
    assertStartFails("it is damaged");
    Files.write(fallback, new byte[0]);
    assertStartFails("it is damaged");
    Files.setPosixFilePermissions(fallback, PosixFilePermissions.fromString("rw-r-----"));
    assertStartFails("others have access");
    Files.delete(fallback);
    assertStartFails("it does not exist");
  }

  @Test
  void fileOfAnotherUserIsNotUsed() throws Exception {
    assumeTrue(Files.getAttribute(directory, "unix:uid").equals(0), "only root can give a file away");
    save("dtkv:app");
    beginOutage();
    Files.setAttribute(fallback, "unix:uid", 12345);
    assertStartFails("belongs to another user");
  }

  @Test
  void maximumAgeRefusesAnOldFileAndOneFromTheFuture() throws Exception {
    save("dtkv:app");
    beginOutage();
    setConfirmedAt(Instant.now().minus(Duration.ofHours(2)));
    assertStartFails("dtkv.fallback-max-age is 1h", "--dtkv.fallback-max-age=1h");
    start("--dtkv.timeout=1s", "--dtkv.fallback-max-age=3h");
    assertTrue(health().contains(", 2h"), health());
    context.close();

    setConfirmedAt(Instant.now().plus(Duration.ofHours(2)));
    assertStartFails("in the future", "--dtkv.fallback-max-age=3h");
    startImpatiently();
    assertTrue(health().contains("its age is unknown"), health());
  }

  @Test
  void confirmationAdvancesWithoutRewritingTheContents() throws Exception {
    imports("dtkv:app");
    start();
    waitUntil(() -> Files.exists(confirmation));
    var written = Files.getLastModifiedTime(fallback);
    long first = confirmedAt();
    while (confirmedAt() == first) {
      Thread.sleep(50);
    }
    assertEquals(written, Files.getLastModifiedTime(fallback));

    beginOutage();
    waitUntil(() -> !source("dtkv:app").isCurrent());
    long last = confirmedAt();
    context.close();
    assertEquals(last, confirmedAt());
  }

  @Test
  void optionalImportsUseTheFileAndAForbiddenOneDoesNotPreventIt() throws Exception {
    node.forbid("common"::equals);
    save("optional:dtkv:app,optional:dtkv:common");
    beginOutage();
    startImpatiently();
    assertEquals("old none", property("db") + " " + property("user"));
  }

  @Test
  void importThatIsNotFollowedIsDownUntilARefreshReadsIt() throws Exception {
    imports("optional:dtkv:app");
    start("--dtkv.follow=false");
    context.close();
    beginOutage();
    start("--dtkv.follow=false", "--dtkv.timeout=2s");
    context.getBean(ContextRefresher.class).refresh();
    assertEquals("old", property("db"));
    assertTrue(health().startsWith("DOWN"), health());

    node.forbid(key -> false);
    context.getBean(ContextRefresher.class).refresh();
    assertTrue(health().startsWith("UP"), health());
  }

  @Test
  void failureToWriteIsLoggedAndChangesArrive() throws Exception {
    Files.createDirectories(fallback);
    imports("dtkv:app");
    start();
    waitUntil(() -> hasWarned("cannot write the fallback file"));
    Files.delete(fallback);
    node.write(1, Map.of("app.db", "new"));
    waitUntil(() -> property("db").equals("new") && Files.isRegularFile(fallback));
  }

  @Test
  void fileWithOtherContentIsNotReplaced() throws Exception {
    Files.createDirectories(fallback.getParent());
    Files.writeString(fallback, "precious");
    imports("dtkv:app");
    start();
    waitUntil(() -> hasWarned("has other content"));
    context.close();
    assertEquals("precious", Files.readString(fallback));
  }

  @Test
  void fileThatAProfileSetsTooLateIsReported() throws Exception {
    file("application.properties", "spring.config.import=dtkv:app");
    file("application-prod.properties", "dtkv.fallback-file=" + fallback);
    start("--spring.profiles.active=prod");
    assertTrue(hasWarned("has no fallback file"), warnings.toString());
  }

  private void imports(String locations) throws Exception {
    file("application.properties", "spring.config.import=" + locations, "dtkv.fallback-file=" + fallback,
        "management.health.dtkv.enabled=true");
  }

  private void save(String locations) throws Exception {
    imports(locations);
    start();
    context.close();
  }

  private void beginOutage() {
    node.fail(key -> true, Reason.GROUP_NOT_READY);
  }

  private void startImpatiently() {
    start("--dtkv.timeout=1s");
  }

  private void assertStartFails(String text) {
    assertStartFails(text, "--dtkv.group=1");
  }

  private void assertStartFails(String text, String argument) {
    String message = assertThrows(IllegalStateException.class, () -> start("--dtkv.timeout=1s", argument)).getMessage();
    assertTrue(message.contains(text), message);
  }

  private long confirmedAt() throws Exception {
    return ByteBuffer.wrap(Files.readAllBytes(confirmation)).getLong(Integer.BYTES);
  }

  private void setConfirmedAt(Instant time) throws Exception {
    var bytes = ByteBuffer.wrap(Files.readAllBytes(confirmation)).putLong(Integer.BYTES, time.toEpochMilli());
    var digest = MessageDigest.getInstance("SHA-256");
    int end = bytes.capacity() - digest.getDigestLength();
    digest.update(bytes.array(), 0, end);
    Files.write(confirmation, bytes.put(end, digest.digest()).array());
  }
}
