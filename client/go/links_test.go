package dtkv

import (
	"context"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/grpc/status"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

func (c incoming) connection() string {
	from, _ := peer.FromContext(c.Context())
	return from.Addr.String()
}

func TestCallsLeaveNodeThatCannotServeThem(t *testing.T) {
	s, connections := newScript(t), map[string]bool{}
	for _, reason := range []pb.Failure_Reason{pb.Failure_INTERNAL, pb.Failure_FORBIDDEN, pb.Failure_FORBIDDEN} {
		put := s.startPut(t.Context())
		call := s.expect("Put", &pb.PutRequest{})
		connections[call.connection()] = true
		call.fail(reason, false)
		_, err := put()
		is(t, err, Code(reason.String()))
	}
	equal(t, len(connections), 2)
}

func TestCallLeavesNodeAtItsConnectionLimitAtOnce(t *testing.T) {
	s := newScript(t)
	put := s.startPut(t.Context())
	refused := s.expect("Put", &pb.PutRequest{})
	full, _ := status.New(codes.Unavailable, "").WithDetails(&pb.Failure{
		Reason:       pb.Failure_OVERLOADED,
		Message:      "this node has 50 client connections, which is its limit",
		RetryAfterMs: 600_000,
	})
	refused.end <- full.Err()
	retry := s.expect("Put", &pb.PutRequest{})
	equal(t, retry.connection() == refused.connection(), false)
	retry.answer(&pb.WriteResponse{})
	_, err := put()
	is(t, err, nil)
}

func TestNewConnectionsBeginWithAnyAddressOfName(t *testing.T) {
	var latest atomic.Value
	s := newScript(t, func(c *Config) {
		server := strings.TrimPrefix(c.Addresses[0], "http://")
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			latest.Store(address)
			return new(net.Dialer).DialContext(ctx, "tcp", server)
		}
		names := manual.NewBuilderWithScheme("dns")
		names.InitialState(resolver.State{Addresses: []resolver.Address{{Addr: "127.0.0.1:1"}, {Addr: "127.0.0.1:2"}}})
		c.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dial), grpc.WithResolvers(names)}
	})
	dialed := map[any]bool{}
	for range 40 {
		s.client.links.retire()
		put := s.startPut(t.Context())
		s.expect("Put", &pb.PutRequest{}).answer(&pb.WriteResponse{})
		_, err := put()
		is(t, err, nil)
		dialed[latest.Load()] = true
	}
	equal(t, len(dialed), 2)
}

func TestCacheOutlivesBrokenNode(t *testing.T) {
	s := newScript(t)
	load := background(func() (*Cache, error) { return s.Cache(t.Context(), "a") })
	s.expect("List", &pb.ListRequest{}).answer(&pb.ListResponse{})
	cache, err := load()
	is(t, err, nil)
	broken := s.expect("WatchEvents", &pb.WatchEventsRequest{})
	broken.fail(pb.Failure_INTERNAL, false)
	select {
	case next := <-s.calls:
		equal(t, next.connection() == broken.connection(), false)
	case <-cache.ctx.Done():
		t.Fatal(cache.Err())
	}
}

func TestCallAsksOtherNodesForItsGroupButWrongIDCausesNoStorm(t *testing.T) {
	s, connections := newScript(t), map[string]bool{}
	asked := s.client.links.missesMax() + 1
	for _, attempts := range []int{asked, 1, 1} {
		put := s.startPut(t.Context())
		for range attempts {
			call := s.expect("Put", &pb.PutRequest{})
			connections[call.connection()] = true
			call.fail(pb.Failure_GROUP_NOT_FOUND, false)
		}
		_, err := put()
		is(t, err, errGroupNotFound, ErrDidNotHappen)
	}
	equal(t, len(connections), asked+1)
}

func TestWatchAsksOtherNodesBeforeItGivesUpItsGroup(t *testing.T) {
	s, connections := newScript(t), map[string]bool{}
	watch := background(func() (any, error) { return nil, s.watch(t.Context(), "a", Page{}.position(), nil) })
	for range s.client.links.missesMax() + 1 {
		call := s.expect("WatchEvents", &pb.WatchEventsRequest{})
		connections[call.connection()] = true
		call.fail(pb.Failure_GROUP_NOT_FOUND, false)
	}
	_, err := watch()
	is(t, err, errGroupNotFound)
	equal(t, len(connections) > 1, true)
}

func TestManyWatchesKeepCallsAndThemselvesAtTheAddressThatWorks(t *testing.T) {
	hanging, err := net.Listen("tcp", "127.0.0.1:0")
	is(t, err, nil)
	defer hanging.Close()
	s := newScript(t, func(c *Config) { c.Addresses = append(c.Addresses, hanging.Addr().String()) })
	first := s.client.links.current
	for range 3 * watchesPerLink {
		l, _, err := s.client.links.acquire(t.Context(), 1, nil)
		is(t, err, nil)
		equal(t, l.endpoint, first.endpoint)
	}
	equal(t, s.client.links.current, first)
	equal(t, len(s.client.links.open), 3)
}

func TestShortTimeoutsLetSlowConnectionGetReady(t *testing.T) {
	// With the longer one, the first attempt of each call ends before the call does.
	for _, timeout := range []time.Duration{300 * time.Millisecond, 600 * time.Millisecond} {
		var delay atomic.Int64
		dial := func(ctx context.Context, address string) (net.Conn, error) {
			sleep(ctx, time.Duration(delay.Load()))
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
		s := newScript(t, func(c *Config) { c.DialOptions = []grpc.DialOption{grpc.WithContextDialer(dial)} })
		delay.Store(int64(time.Second))
		s.client.links.retire()
		for calls := 0; len(s.calls) == 0; calls++ {
			if calls == 30 {
				t.Fatal("no call has arrived with a timeout of ", timeout)
			}
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			_, err := s.Get(ctx, "a")
			cancel()
			is(t, err, context.DeadlineExceeded)
		}
	}
}

func TestClientFollowsEveryRestoreAndNeverGoesBack(t *testing.T) {
	s, named := newScript(t), ""
	for _, answering := range [][2]string{{"b", "first"}, {"c", "b"}, {"b", "first"}, {"first", ""}, {"c", "b"}} {
		put := s.startPut(t.Context())
		call := s.expect("Put", &pb.PutRequest{})
		named += " " + metadata.ValueFromIncomingContext(call.Context(), clusterHeader)[0]
		is(t, call.SetHeader(metadata.Pairs(clusterHeader, answering[0], restoredHeader, answering[1])), nil)
		call.end <- call.SendMsg(&pb.WriteResponse{})
		_, err := put()
		is(t, err, nil)
	}
	equal(t, named, " first b c c c")
}
