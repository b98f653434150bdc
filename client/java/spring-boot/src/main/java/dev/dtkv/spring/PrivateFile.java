package dev.dtkv.spring;

import static java.nio.file.LinkOption.NOFOLLOW_LINKS;

import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.channels.FileChannel;
import java.nio.file.AccessDeniedException;
import java.nio.file.Files;
import java.nio.file.NoSuchFileException;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.StandardOpenOption;
import java.nio.file.attribute.FileAttribute;
import java.nio.file.attribute.PosixFileAttributes;
import java.nio.file.attribute.PosixFilePermissions;
import java.nio.file.attribute.UserPrincipal;

/** Reads and atomically replaces files that only the user of this process can access. */
final class PrivateFile {
  private static final String NOT_REGULAR = "it is not a regular file; choose another path";

  private PrivateFile() {}

  static void write(Path path, byte[] bytes) throws IOException {
    requirePosix(path);
    if (Files.exists(path, NOFOLLOW_LINKS) && !Files.isRegularFile(path, NOFOLLOW_LINKS)) {
      throw new IOException(NOT_REGULAR);
    }
    if (!Files.isDirectory(path.getParent())) {
      Files.createDirectories(path.getParent(), mode("rwx------"));
    }
    var temporary = Files.createTempFile(path.getParent(), path.getFileName() + ".", ".tmp", mode("rw-------"));
    try {
      try (var channel = FileChannel.open(temporary, StandardOpenOption.WRITE)) {
        for (var buffer = ByteBuffer.wrap(bytes); buffer.hasRemaining(); ) {
          channel.write(buffer);
        }
        channel.force(true);
      }
      Files.move(temporary, path, StandardCopyOption.ATOMIC_MOVE);
    } finally {
      Files.deleteIfExists(temporary);
    }
  }

  static byte[] read(Path path) throws IOException {
    requirePosix(path);
    var attributes = Files.readAttributes(path, PosixFileAttributes.class, NOFOLLOW_LINKS);
    if (!attributes.isRegularFile()) {
      throw new IOException(NOT_REGULAR);
    }
    if (!attributes.owner().equals(currentUser(path.getParent()))) {
      throw new IOException(
          "it belongs to another user, " + attributes.owner().getName() + "; if you trust it, change its owner");
    }
    String permissions = PosixFilePermissions.toString(attributes.permissions());
    if (!permissions.endsWith("------")) {
      throw new IOException("others have access to it (" + permissions + "); if you trust it, run chmod 600 on it");
    }
    return Files.readAllBytes(path);
  }

  /** Explains an error. The messages of some file exceptions are only a path. */
  static String describe(Throwable error) {
    if (error instanceof NoSuchFileException) {
      return "it does not exist";
    }
    if (error instanceof AccessDeniedException) {
      return "permission denied; give this user access to the file and its directory";
    }
    return error.getClass() == IOException.class ? error.getMessage() : error.toString();
  }

  /** Finds this process's user as the owner of a new file, because the user of a container often has no name. */
  private static UserPrincipal currentUser(Path directory) throws IOException {
    Path probe;
    try {
      probe = Files.createTempFile(directory, "dtkv", ".tmp");
    } catch (IOException readOnly) {
      probe = Files.createTempFile("dtkv", ".tmp");
    }
    try {
      return Files.getOwner(probe);
    } finally {
      Files.delete(probe);
    }
  }

  private static void requirePosix(Path path) throws IOException {
    if (!path.getFileSystem().supportedFileAttributeViews().contains("posix")) {
      throw new IOException("the file system has no POSIX permissions; remove dtkv.fallback-file");
    }
  }

  private static FileAttribute<?> mode(String permissions) {
    return PosixFilePermissions.asFileAttribute(PosixFilePermissions.fromString(permissions));
  }
}
