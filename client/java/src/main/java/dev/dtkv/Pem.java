package dev.dtkv;

import static java.nio.charset.StandardCharsets.UTF_8;

import java.io.ByteArrayInputStream;
import java.io.IOException;
import java.io.InputStream;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import java.util.List;
import java.util.regex.Pattern;

/** Checks certificates and keys. */
final class Pem {
  private static final Pattern KEY = Pattern.compile("-BEGIN PRIVATE KEY-+([^-]+)-+END PRIVATE KEY-");

  private Pem() {}

  static InputStream input(String text) {
    return new ByteArrayInputStream((text + "\n").getBytes(UTF_8));
  }

  /** Parses the certificates in a PEM text, and fails if there are none. */
  static List<Certificate> certificates(String name, String text) throws IOException {
    String problem = name + " is cut short, or has no certificates in PEM";
    try {
      List<Certificate> found = List.copyOf(CertificateFactory.getInstance("X.509").generateCertificates(input(text)));
      if (found.isEmpty()) {
        throw new IOException(problem);
      }
      return found;
    } catch (CertificateException error) {
      throw new IOException(problem, error);
    }
  }

  static void checkKey(String text, Certificate certificate) throws IOException {
    if (!text.contains("BEGIN PRIVATE KEY")) {
      throw new IOException("tls.key must be unencrypted PKCS #8; convert it with openssl pkcs8 -topk8 -nocrypt");
    }
    var block = KEY.matcher(text);
    if (!block.find() || !fits(block.group(1), certificate)) {
      throw new IOException("tls.key is damaged, or belongs to another certificate than tls.crt");
    }
  }

  private static boolean fits(String base64, Certificate certificate) {
    String algorithm = certificate.getPublicKey().getAlgorithm();
    try {
      var key = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(base64));
      var signature = Signature.getInstance(switch (algorithm) {
        case "EC" -> "SHA256withECDSA";
        case "RSA" -> "SHA256withRSA";
        default -> algorithm;
      });
      signature.initSign(KeyFactory.getInstance(algorithm).generatePrivate(key));
      byte[] signed = signature.sign();
      signature.initVerify(certificate.getPublicKey());
      return signature.verify(signed);
    } catch (GeneralSecurityException | IllegalArgumentException damaged) {
      return false;
    }
  }
}
