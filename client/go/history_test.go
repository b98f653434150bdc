package dtkv

import (
	"fmt"
	"testing"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

func TestHistoryGoesOnThroughEmptyPagesAndShowsGaps(t *testing.T) {
	s, request := newScript(t), &pb.ListChangesRequest{}
	history := background(func() (changes []Change, err error) {
		for change, err := range s.History(t.Context(), "a", Recursive) {
			if err != nil {
				return nil, err
			}
			changes = append(changes, change)
		}
		return changes, nil
	})
	s.expect("ListChanges", request).answer(&pb.ListChangesResponse{Continuation: []byte("more")})
	change := &pb.KeyChange{
		Before: &pb.KeyState{Kind: pb.KeyState_VALUE, Gap: pb.KeyState_FORGOTTEN},
		After:  &pb.KeyState{Kind: pb.KeyState_VALUE},
	}
	s.expect("ListChanges", request).answer(&pb.ListChangesResponse{Changes: []*pb.KeyChange{change}})
	equal(t, fmt.Sprintf("%s %t", request.Continuation, request.Recursive), "more true")
	changes, err := history()
	is(t, err, nil)
	equal(t, changes[0].Before.Forgotten && changes[0].Before.Value == nil, true)
	equal(t, changes[0].After.Kind == StateValue && changes[0].After.Value != nil, true)
}

func TestUnsetTimeIsRefused(t *testing.T) {
	_, err := newScript(t).GetAt(t.Context(), "a", AtTime(time.Time{}))
	is(t, err, ErrInvalidArgument, ErrDidNotHappen)
}
