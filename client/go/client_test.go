package dtkv

import "testing"

func TestWrongConfigIsRefused(t *testing.T) {
	for _, address := range []string{"", "127.0.0.1", ":1", "127.0.0.1:port", "https://127.0.0.1:1"} {
		if _, err := newLinks(Config{Addresses: []string{address}}); err == nil {
			t.Errorf("%q was accepted", address)
		}
	}
	s := newScript(t)
	config := s.client.config
	config.Timeout = 2 * timeoutMax
	_, err := Connect(t.Context(), config)
	is(t, err, ErrInvalidArgument)
}

func TestClosedClientRefusesCalls(t *testing.T) {
	s := newScript(t)
	is(t, s.client.Close(), nil)
	_, err := s.startPut(t.Context())()
	is(t, err, ErrClosed, ErrDidNotHappen)
	_, err = s.Lock(t.Context(), "a", ttlMin)
	is(t, err, ErrClosed)
}
