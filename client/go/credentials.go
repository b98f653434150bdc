package dtkv

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

const defaultCredentials = "/var/run/secrets/dtkv"

// secrets holds the files of a directory of credentials.
type secrets struct{ ca, cert, key, token string }

// reread returns the current files. One that was there before must still exist, so TLS is never turned off.
func (s secrets) reread(directory string) (secrets, *tls.Config, error) {
	for name, content := range map[string]*string{"ca.crt": &s.ca, "tls.crt": &s.cert, "tls.key": &s.key, "token": &s.token} {
		data, err := os.ReadFile(filepath.Join(directory, name))
		if errors.Is(err, fs.ErrNotExist) && *content == "" {
			continue
		}
		if err != nil {
			return s, nil, err
		}
		if *content = strings.TrimSpace(string(data)); *content == "" {
			return s, nil, fmt.Errorf("%s is empty", name)
		}
	}
	if strings.ContainsFunc(s.token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return s, nil, errors.New("token must be one word of printable ASCII")
	}
	config, err := s.tls()
	return s, config, err
}

// tls returns nil if there is only a token.
func (s secrets) tls() (*tls.Config, error) {
	hasCert := s.cert != "" || s.key != ""
	if s.ca == "" && s.token != "" && !hasCert {
		return nil, nil
	}
	config := &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: x509.NewCertPool()}
	if !config.RootCAs.AppendCertsFromPEM([]byte(s.ca)) {
		return nil, errors.New("ca.crt is missing, or holds no certificate in PEM")
	}
	if hasCert {
		pair, err := tls.X509KeyPair([]byte(s.cert), []byte(s.key))
		if err != nil {
			return nil, fmt.Errorf("tls.crt and tls.key: %w", err)
		}
		// With Certificates, Go would connect anonymously to a node that does not trust the issuer.
		config.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	}
	return config, nil
}
