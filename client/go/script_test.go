package dtkv

import (
	"errors"
	"log/slog"
	"net"
	"path"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// script is a fake server, for sequences of answers that real nodes cannot be made to give. The tests in e2e use real
// nodes.
type script struct {
	*Store
	t      *testing.T
	server *grpc.Server
	calls  chan incoming
}

type incoming struct {
	grpc.ServerStream
	end chan error
}

// newScript connects a client, whose config the caller may adjust.
func newScript(t *testing.T, adjust ...func(*Config)) *script {
	t.Setenv("DTKV_CREDENTIALS", "")
	s := &script{t: t, calls: make(chan incoming, 1000)}
	s.server = grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		call := incoming{stream, make(chan error, 1)}
		s.calls <- call
		select {
		case err := <-call.end:
			return err
		case <-t.Context().Done():
			return nil
		}
	}))
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	is(t, err, nil)
	go s.server.Serve(listener)
	config := Config{Addresses: []string{"http://" + listener.Addr().String()}, Timeout: time.Minute, Logger: slog.New(slog.DiscardHandler)}
	for _, change := range adjust {
		change(&config)
	}
	connected := background(func() (*Client, error) { return Connect(t.Context(), config) })
	s.expect("WhoAmI", &pb.WhoAmIRequest{}).answer(&pb.WhoAmIResponse{OwnerPrefix: []byte("identity")})
	client, err := connected()
	is(t, err, nil)
	t.Cleanup(func() {
		client.links.close() // First, because nobody would answer a release.
		client.Close()
		s.server.Stop()
	})
	s.Store = client.Group(1)
	return s
}

// expect reads the next call into request.
func (s *script) expect(method string, request proto.Message) incoming {
	s.t.Helper()
	select {
	case call := <-s.calls:
		name, _ := grpc.MethodFromServerStream(call)
		equal(s.t, path.Base(name), method)
		is(s.t, call.RecvMsg(request), nil)
		return call
	case <-time.After(time.Minute):
		s.t.Fatal("no call of ", method)
		return incoming{}
	}
}

// expectNone checks that no call arrives for a moment.
func (s *script) expectNone() {
	s.t.Helper()
	s.expectNoneFor(200 * time.Millisecond)
}

func (s *script) expectNoneFor(span time.Duration) {
	s.t.Helper()
	select {
	case call := <-s.calls:
		name, _ := grpc.MethodFromServerStream(call)
		s.t.Fatal("an unexpected call of ", name)
	case <-time.After(span):
	}
}

func (c incoming) answer(response proto.Message) {
	c.end <- errors.Join(c.SetHeader(metadata.Pairs(clusterHeader, "first")), c.SendMsg(response))
}

func (c incoming) fail(reason pb.Failure_Reason, unknown bool) {
	s, _ := status.New(codes.Unavailable, "").WithDetails(&pb.Failure{Reason: reason, OutcomeUnknown: unknown})
	c.end <- s.Err()
}

// background starts a call, and returns a function that waits for its result.
func background[T any](call func() (T, error)) func() (T, error) {
	result := sync.OnceValues(call)
	go result()
	return result
}

func equal[T comparable](t *testing.T, got, want T) {
	t.Helper()
	if got != want {
		t.Fatalf("got %v, want %v", got, want)
	}
}

func is(t *testing.T, err error, targets ...error) {
	t.Helper()
	for _, target := range targets {
		if !errors.Is(err, target) {
			t.Fatalf("got the error %v, want %v", err, target)
		}
	}
}

// eventually waits for a condition.
func eventually(t *testing.T, condition func() bool) {
	t.Helper()
	for began := time.Now(); !condition(); time.Sleep(time.Millisecond) {
		if time.Since(began) > 20*time.Second {
			t.Fatal("the condition has not come true")
		}
	}
}
