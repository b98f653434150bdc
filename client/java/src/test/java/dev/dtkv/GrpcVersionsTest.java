package dev.dtkv;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import java.util.HashMap;
import java.util.Optional;
import org.junit.jupiter.api.Test;

class GrpcVersionsTest {
  @Test
  void equalOrUnknownVersionsGetNoWarning() {
    var jars = new HashMap<>(GrpcVersions.JARS);
    jars.put("absent", "io.grpc.Absent");
    jars.put("without-manifest", GrpcVersionsTest.class.getName());
    assertEquals(Optional.empty(), GrpcVersions.mismatch(jars));
  }

  @Test
  void warningNamesEachVersionAndTheRemedy() {
    var jars = new HashMap<>(GrpcVersions.JARS);
    // The jar of JUnit stands for one of another version.
    jars.put("other", Test.class.getName());
    String warning = GrpcVersions.mismatch(jars).orElseThrow();
    for (String jar : GrpcVersions.JARS.keySet()) {
      assertTrue(warning.contains(jar + "=" + Status.class.getPackage().getImplementationVersion()), warning);
    }
    assertTrue(warning.contains("other=" + Test.class.getPackage().getImplementationVersion()), warning);
    assertTrue(warning.contains("grpc-bom"), warning);
  }
}
