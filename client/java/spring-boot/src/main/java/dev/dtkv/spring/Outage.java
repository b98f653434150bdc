package dev.dtkv.spring;

import dev.dtkv.DtkvException;
import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.ClientStreamTracer;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.security.cert.CertificateException;
import java.util.regex.Pattern;
import javax.net.ssl.SSLException;

/**
 * Distinguishes an outage from a refusal. It intercepts every attempt of one client, because a call's exception has
 * only the last failure, and reports a refused certificate as a timeout.
 */
final class Outage implements ClientInterceptor {
  // TLS alerts have no types. This matches their names in both BoringSSL and the JDK.
  private static final Pattern REFUSING_ALERT =
      Pattern.compile("(?i)alert.*(certificate|unknown_ca|access_denied|decrypt_error)");

  private volatile boolean hasSeenRefusal;

  /** Whether the reason is one that a store gives while it is down. */
  static boolean mayExplain(DtkvException error, Origin origin) {
    return switch (error.reason()) {
      case TIMEOUT, NOT_LEADER, GROUP_NOT_READY, OVERLOADED, STOPPING, INTERNAL -> true;
      // A keyspace that does not exist has a reason of its own, whereas a numbered group has none.
      case GROUP_NOT_FOUND -> !origin.keyspace().isEmpty();
      default -> false;
    };
  }

  boolean explains(DtkvException error, Origin origin) {
    return !hasSeenRefusal && mayExplain(error, origin);
  }

  @Override
  public <Q, R> ClientCall<Q, R> interceptCall(MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
    return next.newCall(method, options.withStreamTracerFactory(new Tracer()));
  }

  private static boolean isRefusal(Status status) {
    for (var cause = status.getCause(); cause != null; cause = cause.getCause()) {
      if (cause instanceof CertificateException
          || cause instanceof SSLException && REFUSING_ALERT.matcher(String.valueOf(cause.getMessage())).find()) {
        return true;
      }
    }
    return status.getCode() == Status.Code.UNAUTHENTICATED || status.getCode() == Status.Code.PERMISSION_DENIED;
  }

  private final class Tracer extends ClientStreamTracer.Factory {
    @Override
    public ClientStreamTracer newClientStreamTracer(ClientStreamTracer.StreamInfo info, Metadata headers) {
      return new ClientStreamTracer() {
        @Override
        public void streamClosed(Status status) {
          if (isRefusal(status)) {
            hasSeenRefusal = true;
          }
        }
      };
    }
  }
}
