package dtkv

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// failLikeProxy ends a call with the status that gRPC makes of HTTP's 404.
func (c incoming) failLikeProxy() { c.end <- status.Error(codes.Unimplemented, "404") }

func TestUnimplementedIsRetriedOnlyForAMethodThatHasWorked(t *testing.T) {
	s, request := newScript(t), &pb.PutRequest{}
	put := s.startPut(t.Context())
	s.expect("Put", request).failLikeProxy()
	_, err := put()
	is(t, err, ErrDidNotHappen)

	put = s.startPut(t.Context())
	s.expect("Put", request).answer(&pb.WriteResponse{})
	_, err = put()
	is(t, err, nil)

	put = s.startPut(t.Context())
	s.expect("Put", request).failLikeProxy()
	s.expect("Put", request).fail(pb.Failure_FORBIDDEN, false)
	_, err = put()
	is(t, err, ErrForbidden, ErrDidNotHappen)
}

func TestWatchThatHasWorkedOutlastsUnimplemented(t *testing.T) {
	s, request := newScript(t), &pb.WatchEventsRequest{}
	watch := background(func() (any, error) { return nil, s.watch(t.Context(), "a", Page{}.position(), nil) })
	s.expect("WatchEvents", request).answer(&pb.WatchEventsResponse{Cursor: &pb.WatchCursor{Index: 7}})
	s.expect("WatchEvents", request).failLikeProxy()
	s.expect("WatchEvents", request).fail(pb.Failure_FORBIDDEN, false)
	equal(t, request.Cursor.Index, 7)
	_, err := watch()
	is(t, err, ErrForbidden)
}
