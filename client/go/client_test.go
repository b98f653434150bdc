package dtkv

import (
	"fmt"
	"strings"
	"testing"
)

func TestWrongConfigIsRefused(t *testing.T) {
	for _, address := range []string{"", "127.0.0.1", ":1", "127.0.0.1:port", "127.0.0.1:0", "ftp://127.0.0.1:1", "https://127.0.0.1:1"} {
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

func TestAddressesAreTakenAsPeopleWriteThem(t *testing.T) {
	endpoints, err := parseEndpoints([]string{" shop_dtkv_1:9332 ", "http://localhost:1/", "https://[::1]:2", ""})
	is(t, err, nil)
	equal(t, fmt.Sprint(endpoints), "[{shop_dtkv_1:9332 false false false} {localhost:1 true false true} {[::1]:2 false true true}]")
}

func TestDefaultStoreWithoutVariablesSendsNothing(t *testing.T) {
	t.Setenv("DTKV_KEYSPACE", "")
	t.Setenv("DTKV_GROUP", "")
	s, ctx := newScript(t), t.Context()
	store := s.client.DefaultStore()
	isRefused := func(_ any, err error) {
		t.Helper()
		is(t, err, ErrInvalidArgument, ErrDidNotHappen)
		equal(t, strings.Contains(err.Error(), "DTKV_KEYSPACE, or DTKV_GROUP"), true)
	}
	isRefused(store.Get(ctx, "a"))
	isRefused(store.Put(ctx, "a", []byte("1")))
	isRefused(store.BatchRemove(ctx, []string{"a", "b"}))
	isRefused(store.Lock(ctx, "a", ttlMin))
	isRefused(store.Register(ctx, "a", []byte("1"), ttlMin))
	isRefused(store.Cache(ctx, "a"))
	for event, err := range store.Watch(ctx, "a") {
		isRefused(event, err)
	}
	for leader, err := range store.Observe(ctx, "a") {
		isRefused(leader, err)
	}
	s.expectNone()
}

func TestClosedClientRefusesCalls(t *testing.T) {
	s := newScript(t)
	is(t, s.client.Close(), nil)
	_, err := s.startPut(t.Context())()
	is(t, err, ErrClosed, ErrDidNotHappen)
	_, err = s.Lock(t.Context(), "a", ttlMin)
	is(t, err, ErrClosed)
}
