package dtkv

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"regexp"
	"strings"
	"unicode/utf8"
)

// OwnValue is the name of the child in which an import keeps the value of a key that also has children.
const OwnValue = "%value"

var escapedByte = regexp.MustCompile("%[0-9A-F]{2}")

// Escape turns any text into one segment of a key: "example.org" becomes "example%2Eorg".
func Escape(name string) string {
	var escaped []byte
	for name != "" {
		r, size := utf8.DecodeRuneInString(name)
		if r <= ' ' || r == 0x7f || r == '.' || r == '%' || r == utf8.RuneError && size == 1 {
			escaped = fmt.Appendf(escaped, "%%%02X", name[0])
		} else {
			escaped = append(escaped, name[:size]...)
		}
		name = name[size:]
	}
	return cmp.Or(string(escaped), "%")
}

// Unescape reverses [Escape]. Other text stays as it is.
func Unescape(name string) string {
	if name == "%" {
		return ""
	}
	return escapedByte.ReplaceAllStringFunc(name, func(match string) string {
		raw, _ := hex.DecodeString(match[1:]) // The pattern admits only valid digits.
		return string(raw)
	})
}

// PathToKey returns the key that an import gives a path: "hosts/example.org" becomes "hosts.example%2Eorg".
func PathToKey(path, separator string) string {
	if path == "" {
		return ""
	}
	return join(strings.Split(path, separator), Escape, ".")
}

// KeyToPath reverses [PathToKey]. It drops [OwnValue] at the end of the key.
func KeyToPath(key, separator string) string {
	names := strings.Split(key, ".")
	if names[len(names)-1] == OwnValue {
		names = names[:len(names)-1]
	}
	return join(names, Unescape, separator)
}

func join(names []string, convert func(string) string, separator string) string {
	for i, name := range names {
		names[i] = convert(name)
	}
	return strings.Join(names, separator)
}
