package dtkv

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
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
	_, _, err := secrets{ca: "earlier"}.reread(t.TempDir())
	is(t, err, os.ErrNotExist)
}
