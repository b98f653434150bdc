package dev.dtkv;

/** Credentials in memory: the texts that the files of a directory of credentials would have. It is immutable. */
public final class Secrets {
  final Credentials credentials;

  /** Creates empty credentials, to which the {@code with} methods add. */
  public Secrets() {
    this(Credentials.NONE);
  }

  private Secrets(Credentials credentials) {
    this.credentials = credentials;
  }

  /** Turns TLS on, and trusts these certificates in PEM. */
  public Secrets withCa(String certificates) {
    return new Secrets(
        new Credentials(certificates, credentials.certificate(), credentials.key(), credentials.token()));
  }

  /** Adds a client certificate with its chain, and its unencrypted key in PKCS #8; both in PEM. */
  public Secrets withCertificate(String certificate, String key) {
    return new Secrets(new Credentials(credentials.ca(), certificate, key, credentials.token()));
  }

  /** Adds a token. */
  public Secrets withToken(String token) {
    return new Secrets(new Credentials(credentials.ca(), credentials.certificate(), credentials.key(), token));
  }
}
