package dtkv

import (
	"testing"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

func (c incoming) connection() string {
	from, _ := peer.FromContext(c.Context())
	return from.Addr.String()
}

func TestCallsLeaveNodeThatCannotServeThem(t *testing.T) {
	s, connections := newScript(t), map[string]bool{}
	s.client.links.current.worked = time.Now().Add(-attemptMax)
	for _, reason := range []pb.Failure_Reason{pb.Failure_GROUP_NOT_FOUND, pb.Failure_INTERNAL, pb.Failure_FORBIDDEN, pb.Failure_FORBIDDEN} {
		put := s.startPut(t.Context())
		call := s.expect("Put", &pb.PutRequest{})
		connections[call.connection()] = true
		call.fail(reason, false)
		_, err := put()
		is(t, err, Code(reason.String()))
	}
	equal(t, len(connections), 3)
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

func TestCacheAsksOtherNodesBeforeItGivesUpItsGroup(t *testing.T) {
	s, connections := newScript(t), map[string]bool{}
	load := background(func() (*Cache, error) { return s.Cache(t.Context(), "a") })
	s.expect("List", &pb.ListRequest{}).answer(&pb.ListResponse{})
	cache, err := load()
	is(t, err, nil)
	for range missesMax + 1 {
		call := s.expect("WatchEvents", &pb.WatchEventsRequest{})
		connections[call.connection()] = true
		call.fail(pb.Failure_GROUP_NOT_FOUND, false)
	}
	<-cache.ctx.Done()
	is(t, cache.Err(), errGroupNotFound)
	equal(t, len(connections) > 1, true)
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
