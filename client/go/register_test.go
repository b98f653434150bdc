package dtkv

import (
	"testing"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

func TestRegistrationKeepsTheGuardOfItsStore(t *testing.T) {
	s, put := newScript(t), &pb.PutRequest{}
	register := background(func() (*Registration, error) {
		return s.Guarded(Guard{"lock", 7}).Register(t.Context(), "a", []byte("1"), time.Hour)
	})
	s.expect("Put", put).answer(&pb.WriteResponse{Code: pb.Code_FENCED})
	equal(t, put.Guard.GetFencingToken(), 7)
	s.expect("DropOwner", &pb.DropOwnerRequest{}).fail(pb.Failure_INTERNAL, false)
	_, err := register()
	is(t, err, ErrFenced, ErrDidNotHappen)
}
