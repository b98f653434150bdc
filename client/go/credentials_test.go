package dtkv

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

func TestUnsafeCredentialsAreRefusedWithoutShowingThem(t *testing.T) {
	for _, c := range []struct{ file, content, message string }{
		{"token", "secret\n", "only with TLS"},
		{"token", "secret\nsecret", "one word"},
		{"ca.crt", "", "ca.crt is empty"},
		{"ca.crt", "secret", "no certificate"},
		{"ca.pem", "secret", "ca.crt is missing"},
	} {
		directory := t.TempDir()
		is(t, os.WriteFile(filepath.Join(directory, c.file), []byte(c.content), 0o600), nil)
		_, err := newLinks(Config{Addresses: []string{"node.invalid:9332"}, Credentials: directory}) // It does not dial.
		if err == nil || !strings.Contains(err.Error(), c.message) || strings.Contains(err.Error(), "secret") {
			t.Errorf("%v: %v", c, err)
		}
	}
}

func TestVanishedCAKeepsTLSOn(t *testing.T) {
	for _, config := range []Config{{Credentials: t.TempDir()}, {Secrets: func() (Secrets, error) { return Secrets{Token: "a"}, nil }}} {
		_, _, err := secrets{ca: "earlier"}.renew(config)
		is(t, err, os.ErrNotExist)
	}
}

func TestSecretsFromMemoryAreRenewedAndNeverPrinted(t *testing.T) {
	var token atomic.Value
	token.Store("first")
	s := newScript(t, func(c *Config) {
		c.Secrets = func() (Secrets, error) { return Secrets{Token: token.Load().(string)}, nil }
	})
	for _, step := range [][2]string{{"two words", "first"}, {"\ufeffsecond\r\n\r\n", "second"}} {
		token.Store(step[0])
		s.client.links.readAt = time.Time{}
		put := s.startPut(t.Context())
		call := s.expect("Put", &pb.PutRequest{})
		equal(t, metadata.ValueFromIncomingContext(call.Context(), "authorization")[0], "Bearer "+step[1])
		call.answer(&pb.WriteResponse{})
		_, err := put()
		is(t, err, nil)
	}
	var printed strings.Builder
	hidden := Secrets{Token: "hidden"}
	fmt.Fprintf(&printed, "%v %#v", hidden, &hidden)
	slog.New(slog.NewJSONHandler(&printed, nil)).Info("", "secrets", hidden)
	equal(t, strings.Contains(printed.String(), "hidden"), false)
}
