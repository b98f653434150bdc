package dtkv

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
)

// endpoint is an address as the user has given it.
type endpoint struct {
	address                       string
	plaintext, needsTLS, loopback bool
}

// parseEndpoints skips empty entries, as after a trailing comma.
func parseEndpoints(texts []string) (endpoints []endpoint, err error) {
	for _, text := range texts {
		if text = strings.TrimSpace(text); text == "" {
			continue
		}
		e := endpoint{address: strings.TrimSuffix(text, "/")}
		if e.address, e.plaintext = strings.CutPrefix(e.address, "http://"); !e.plaintext {
			e.address, e.needsTLS = strings.CutPrefix(e.address, "https://")
		}
		if !isHostPort(e.address) {
			return nil, fmt.Errorf("the address %q is not host:port, like 127.0.0.1:9332", text)
		}
		host, _, _ := net.SplitHostPort(e.address)
		e.loopback = host == "localhost" || net.ParseIP(host).IsLoopback()
		endpoints = append(endpoints, e)
	}
	if len(endpoints) == 0 {
		return nil, errors.New("all addresses are empty; write host:port, like 127.0.0.1:9332")
	}
	return endpoints, nil
}

func isHostPort(address string) bool {
	host, digits, _ := net.SplitHostPort(address) // After an error, both are empty.
	port, err := strconv.ParseUint(digits, 10, 16)
	return err == nil && port != 0 && host != ""
}

// check refuses credentials with which the endpoint would be reached in an unsafe way.
func (e endpoint) check(hasCA, hasToken bool) error {
	if e.needsTLS && !hasCA {
		return fmt.Errorf("https://%s needs credentials with a ca.crt; name their directory in DTKV_CREDENTIALS", e.address)
	}
	if hasToken && (!hasCA || e.plaintext) && !e.loopback {
		return fmt.Errorf("a token is sent to %s only with TLS; provide ca.crt, and do not write http://", e.address)
	}
	return nil
}
