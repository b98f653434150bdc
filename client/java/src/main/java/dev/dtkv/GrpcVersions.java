package dev.dtkv;

import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeMap;

/**
 * Detects jars of gRPC with different versions. Maven mixes them if a project names only some, and gRPC then fails with
 * errors that do not name the cause. Some mixes work, so this is no reason to refuse a connection.
 */
final class GrpcVersions {
  /** The jars that use each other's internals, each with one of its classes. */
  static final Map<String, String> JARS = Map.of(
      "grpc-api", "io.grpc.Status",
      "grpc-core", "io.grpc.internal.GrpcUtil",
      "grpc-netty-shaded", "io.grpc.netty.shaded.io.grpc.netty.GrpcSslContexts");

  private GrpcVersions() {}

  /** A warning, if the known versions of these jars differ. */
  static Optional<String> mismatch(Map<String, String> jars) {
    var versions = new TreeMap<String, String>();
    jars.forEach((jar, className) -> versionOf(className).ifPresent(version -> versions.put(jar, version)));
    if (Set.copyOf(versions.values()).size() <= 1) {
      return Optional.empty();
    }
    return Optional.of("the jars of gRPC have different versions, " + versions
        + ", so calls may fail with NoSuchMethodError or NoClassDefFoundError; import io.grpc:grpc-bom");
  }

  /** Empty if the class is missing, or its manifest has no version. Initializing the class could fail in a mix. */
  private static Optional<String> versionOf(String className) {
    try {
      var loaded = Class.forName(className, false, GrpcVersions.class.getClassLoader());
      return Optional.ofNullable(loaded.getPackage().getImplementationVersion());
    } catch (ClassNotFoundException | LinkageError missing) {
      return Optional.empty();
    }
  }
}
