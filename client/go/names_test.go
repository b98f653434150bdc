package dtkv

import (
	"encoding/hex"
	"os"
	"strings"
	"testing"
)

func TestNamesMatchTheSharedVectors(t *testing.T) {
	vectors, err := os.ReadFile("../contract/tests/names.tsv")
	is(t, err, nil)
	kinds := map[string]bool{}
	for line := range strings.Lines(string(vectors)) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		columns := strings.Split(line, "\t")
		raw, err := hex.DecodeString(columns[1])
		is(t, err, nil)
		kinds[columns[0]] = true
		switch escaped := columns[2]; columns[0] {
		case "name":
			equal(t, Escape(string(raw)), escaped)
			fallthrough
		case "unescape":
			equal(t, Unescape(escaped), string(raw))
		case "path":
			equal(t, PathToKey(string(raw), "/"), escaped)
			fallthrough
		case "key":
			equal(t, KeyToPath(escaped, "/"), string(raw))
		}
	}
	equal(t, len(kinds), 4)
}
