package dtkv

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// startService returns the address of a new gRPC server.
func startService(t *testing.T) string {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	is(t, err, nil)
	server := grpc.NewServer()
	grpc_health_v1.RegisterHealthServer(server, health.NewServer())
	go server.Serve(listener)
	t.Cleanup(server.Stop)
	return listener.Addr().String()
}

// channel is a connection that balances among the addresses of a resolver.
type channel struct {
	*grpc.ClientConn
	t *testing.T
}

func (s *script) channel(target string) channel {
	conn, err := grpc.NewClient(target,
		grpc.WithResolvers(s.Resolver()),
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`),
		grpc.WithTransportCredentials(insecure.NewCredentials()))
	is(s.t, err, nil)
	s.t.Cleanup(func() { conn.Close() })
	conn.Connect()
	return channel{conn, s.t}
}

// call returns the address that has answered.
func (c channel) call(ctx context.Context) (string, error) {
	var server peer.Peer
	if _, err := grpc_health_v1.NewHealthClient(c).Check(ctx, &grpc_health_v1.HealthCheckRequest{}, grpc.Peer(&server)); err != nil {
		return "", err
	}
	return server.Addr.String(), nil
}

// reaches waits until six calls in a row succeed, and go to exactly these addresses.
func (c channel) reaches(addresses ...string) {
	c.t.Helper()
	slices.Sort(addresses)
	eventually(c.t, func() bool {
		reached := map[string]bool{}
		for range 6 {
			address, _ := c.call(c.t.Context()) // A failure counts as the empty address.
			reached[address] = true
		}
		return slices.Equal(slices.Sorted(maps.Keys(reached)), addresses)
	})
}

func (c channel) failsWith(text string) {
	c.t.Helper()
	eventually(c.t, func() bool {
		_, err := c.call(c.t.Context())
		return err != nil && strings.Contains(err.Error(), text)
	})
}

func registered(key, address string) *pb.ListResponse {
	return &pb.ListResponse{Nodes: []*pb.Node{{Key: []byte(key), Value: []byte(address), Temp: true}}}
}

func TestResolverFollowsTheRegistrationsBelowADirectory(t *testing.T) {
	s, list := newScript(t), &pb.ListRequest{}
	first, second := startService(t), startService(t)
	c := s.channel("dtkv:///services.orders")
	s.expect("List", list).answer(registered("services.orders.1", first))
	equal(t, string(list.Key), "services.orders")
	watch := s.expect("WatchEvents", &pb.WatchEventsRequest{})
	change := func(kind pb.EventKind, name, value string) {
		event := &pb.WatchedEvent{Kind: kind, Key: []byte("services.orders." + name), Value: []byte(value)}
		response := &pb.WatchEventsResponse{Events: []*pb.WatchedEvent{event}, Cursor: &pb.WatchCursor{Index: 1}, ProgressIntervalMs: 60_000}
		is(t, watch.SendMsg(response), nil)
	}
	c.reaches(first)
	change(pb.EventKind_EVENT_PUT, "2", second)
	c.reaches(first, second)
	change(pb.EventKind_EVENT_PUT, "1", "draining")
	c.reaches(second)
	change(pb.EventKind_EVENT_EXPIRE, "2", "")
	c.failsWith("Unavailable")
	change(pb.EventKind_EVENT_PUT, "1", first)
	c.reaches(first)

	is(t, c.Close(), nil)
	<-watch.Context().Done()
}

func TestResolverReportsAFailedFirstLoadAndTriesAgain(t *testing.T) {
	s, service := newScript(t), startService(t)
	c := s.channel("dtkv:///a")
	s.expect("List", &pb.ListRequest{}).fail(pb.Failure_FORBIDDEN, false)
	c.failsWith("FORBIDDEN")
	s.expect("List", &pb.ListRequest{}).answer(registered("a.1", service))
	c.reaches(service)
}

func TestResolverKeepsItsAddressesWithoutTheStore(t *testing.T) {
	s, service := newScript(t), startService(t)
	c := s.channel("dtkv:///a")
	s.expect("List", &pb.ListRequest{}).answer(registered("a.1", service))
	s.expect("WatchEvents", &pb.WatchEventsRequest{}).fail(pb.Failure_STOPPING, false)
	s.expect("WatchEvents", &pb.WatchEventsRequest{})
	c.reaches(service)
	is(t, s.client.Close(), nil)
	c.reaches(service)
}

func TestResolverRefusesATargetWithoutADirectory(t *testing.T) {
	s := newScript(t)
	for _, target := range []string{"dtkv://services.orders", "dtkv:///"} {
		s.channel(target).failsWith("three slashes")
	}
}
