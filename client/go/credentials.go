package dtkv

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
)

const (
	defaultCredentials = "/var/run/secrets/dtkv"
	byteOrderMark      = "\ufeff"
)

// Secrets are credentials in memory: what the files of a directory would hold. Leave out the parts that you lack.
type Secrets struct {
	CA, Cert, Key []byte // In PEM, like ca.crt, tls.crt and tls.key.
	Token         string
}

// Format keeps the secrets out of what package fmt prints.
func (Secrets) Format(out fmt.State, _ rune) { fmt.Fprint(out, "dtkv.Secrets{...}") }

// LogValue keeps the secrets out of logs.
func (s Secrets) LogValue() slog.Value { return slog.StringValue(fmt.Sprint(s)) }

func (s Secrets) file(name string) ([]byte, error) {
	data := map[string][]byte{"ca.crt": s.CA, "tls.crt": s.Cert, "tls.key": s.Key, "token": []byte(s.Token)}[name]
	if len(data) == 0 {
		return nil, fmt.Errorf("%s: %w", name, fs.ErrNotExist)
	}
	return data, nil
}

// secrets holds the credentials that are in use.
type secrets struct{ ca, cert, key, token string }

// renew returns the current credentials from the source that the config names.
func (s secrets) renew(c Config) (next secrets, config *tls.Config, err error) {
	source := c.Credentials
	switch {
	case c.Secrets != nil:
		source = "Config.Secrets"
		var given Secrets
		if given, err = c.Secrets(); err == nil {
			next, config, err = s.reread(given.file)
		}
	case source != "":
		next, config, err = s.reread(func(name string) ([]byte, error) { return os.ReadFile(filepath.Join(source, name)) })
	}
	if err != nil {
		return s, nil, fmt.Errorf("the credentials in %s cannot be used: %w", source, err)
	}
	return next, config, nil
}

// reread reads the credentials again. A file that existed before must still exist, so that TLS is never turned off.
func (s secrets) reread(read func(name string) ([]byte, error)) (secrets, *tls.Config, error) {
	for name, content := range map[string]*string{"ca.crt": &s.ca, "tls.crt": &s.cert, "tls.key": &s.key, "token": &s.token} {
		data, err := read(name)
		if errors.Is(err, fs.ErrNotExist) && *content == "" {
			continue
		}
		if err != nil {
			return s, nil, err
		}
		if *content = strings.TrimSpace(strings.TrimPrefix(string(data), byteOrderMark)); *content == "" {
			return s, nil, fmt.Errorf("%s is empty", name)
		}
	}
	if strings.ContainsFunc(s.token, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return s, nil, errors.New("token must be one word of printable ASCII")
	}
	config, err := s.tls()
	return s, config, err
}

// tls builds the TLS configuration, which is nil if the credentials are only a token.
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
