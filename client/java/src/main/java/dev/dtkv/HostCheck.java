package dev.dtkv;

import java.io.IOException;
import java.net.Socket;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.X509Certificate;
import java.util.Collection;
import java.util.List;
import java.util.Objects;
import javax.net.ssl.SSLEngine;
import javax.net.ssl.TrustManagerFactory;
import javax.net.ssl.X509ExtendedTrustManager;
import javax.net.ssl.X509TrustManager;

/** Verifies a node whose host has an underscore. Java checks the chain, but would refuse that name. */
final class HostCheck extends X509ExtendedTrustManager {
  private static final Integer DNS_NAME = 2;

  private final X509TrustManager chains;
  private final String host;

  HostCheck(List<Certificate> authorities, String host) throws IOException {
    this.host = host;
    try {
      var trusted = KeyStore.getInstance(KeyStore.getDefaultType());
      trusted.load(null, null);
      for (var authority : authorities) {
        trusted.setCertificateEntry("ca" + trusted.size(), authority);
      }
      var factory = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
      factory.init(trusted);
      chains = (X509TrustManager) factory.getTrustManagers()[0];
    } catch (GeneralSecurityException error) {
      throw new IOException("cannot trust ca.crt", error);
    }
  }

  @Override
  public void checkServerTrusted(X509Certificate[] chain, String exchange) throws CertificateException {
    chains.checkServerTrusted(chain, exchange);
    Collection<List<?>> names = Objects.requireNonNullElse(chain[0].getSubjectAlternativeNames(), List.of());
    if (names.stream().noneMatch(name -> DNS_NAME.equals(name.get(0)) && coversHost((String) name.get(1)))) {
      throw new CertificateException("the certificate of the node is not for " + host);
    }
  }

  @Override
  public void checkServerTrusted(X509Certificate[] chain, String exchange, Socket socket) throws CertificateException {
    checkServerTrusted(chain, exchange);
  }

  @Override
  public void checkServerTrusted(X509Certificate[] chain, String exchange, SSLEngine engine)
      throws CertificateException {
    checkServerTrusted(chain, exchange);
  }

  private boolean coversHost(String name) {
    int dot = host.indexOf('.');
    return name.equalsIgnoreCase(host) || dot > 0 && name.equalsIgnoreCase("*" + host.substring(dot));
  }

  @Override
  public void checkClientTrusted(X509Certificate[] chain, String exchange) throws CertificateException {
    throw new CertificateException("a client accepts no connections");
  }

  @Override
  public void checkClientTrusted(X509Certificate[] chain, String exchange, Socket socket) throws CertificateException {
    checkClientTrusted(chain, exchange);
  }

  @Override
  public void checkClientTrusted(X509Certificate[] chain, String exchange, SSLEngine engine)
      throws CertificateException {
    checkClientTrusted(chain, exchange);
  }

  @Override
  public X509Certificate[] getAcceptedIssuers() {
    return chains.getAcceptedIssuers();
  }
}
