package dtkv

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// fault is code of a user that fails once it is armed.
type fault struct{ isArmed atomic.Bool }

func (f *fault) trip() {
	if f.isArmed.Load() {
		panic("the user's mistake")
	}
}

func (f *fault) Write(text []byte) (int, error) {
	f.trip()
	return len(text), nil
}

func (f *fault) inLogger(c *Config) {
	c.Logger = slog.New(slog.NewTextHandler(f, &slog.HandlerOptions{Level: slog.LevelDebug}))
}

func (f *fault) inSecrets(c *Config) {
	c.Secrets = func() (Secrets, error) {
		f.trip()
		return Secrets{Token: "token"}, nil
	}
}

func (f *fault) inInterceptor(c *Config) {
	intercept := func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
		f.trip()
		return next(ctx, method, in, out, conn, options...)
	}
	c.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(intercept)}
}

// Servers such as net/http recover from a panic in a handler, and go on using the client.
func TestRecoveredPanicInAWriteBlocksNoLaterWrite(t *testing.T) {
	var f fault
	s, put := newScript(t, f.inInterceptor), &pb.PutRequest{}
	f.isArmed.Store(true)
	func() {
		defer func() { equal(t, recover() != nil, true) }()
		s.Put(t.Context(), "a", []byte("1"))
	}()
	f.isArmed.Store(false)
	s.startPut(t.Context())
	s.expect("Put", put)
	equal(t, put.Session.AcknowledgedBelow, put.Session.Sequence)
}

func TestPanicInTheBackgroundEndsTheProcess(t *testing.T) {
	const variable = "DTKV_TEST_PANIC"
	var f fault
	places := map[string]func(*Config){"logger": f.inLogger, "secrets": f.inSecrets, "interceptor": f.inInterceptor}
	if place := os.Getenv(variable); place != "" {
		s := newScript(t, places[place])
		go s.Register(t.Context(), "a", []byte("1"), time.Second)
		s.expect("Put", &pb.PutRequest{}).answer(&pb.WriteResponse{})
		renewal := s.expect("UpdateTtl", &pb.UpdateTtlRequest{})
		f.isArmed.Store(true)
		renewal.fail(pb.Failure_STOPPING, false)
		<-t.Context().Done()
	}
	for place := range places {
		child := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=20s")
		child.Env = append(os.Environ(), variable+"="+place)
		output, err := child.CombinedOutput()
		if _, hasFailed := errors.AsType[*exec.ExitError](err); !hasFailed || !strings.Contains(string(output), "panic: the user's mistake") {
			t.Errorf("%s: %v: %s", place, err, output)
		}
	}
}

func TestCacheOutlastsAnyErrorOfAnInterceptor(t *testing.T) {
	var streams atomic.Int32
	intercept := func(ctx context.Context, desc *grpc.StreamDesc, conn *grpc.ClientConn, method string, next grpc.Streamer, options ...grpc.CallOption) (grpc.ClientStream, error) {
		if streams.Add(1) == 1 {
			return nil, errors.New("no gRPC status")
		}
		return next(ctx, desc, conn, method, options...)
	}
	s := newScript(t, func(c *Config) { c.DialOptions = []grpc.DialOption{grpc.WithChainStreamInterceptor(intercept)} })
	load := background(func() (*Cache, error) { return s.Cache(t.Context(), "a") })
	s.expect("List", &pb.ListRequest{}).answer(&pb.ListResponse{})
	cache, err := load()
	is(t, err, nil)
	s.expect("WatchEvents", &pb.WatchEventsRequest{})
	equal(t, strings.Contains(cache.Behind().Error(), "no gRPC status"), true)
}
