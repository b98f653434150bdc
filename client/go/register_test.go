package dtkv

import (
	"context"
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

func TestOwnerNeverRegistersKeyTwice(t *testing.T) {
	s, ids := newScript(t), []string{}
	for _, key := range []string{"a", "b", "a"} {
		put := &pb.PutRequest{}
		register := background(func() (*Registration, error) { return s.Register(t.Context(), key, []byte("1"), time.Hour) })
		s.expect("Put", put).answer(&pb.WriteResponse{})
		registration, err := register()
		is(t, err, nil)
		closed := background(func() (any, error) { return nil, registration.Close() })
		s.expect("DropOwner", &pb.DropOwnerRequest{}).answer(&pb.OwnedResponse{})
		_, err = closed()
		is(t, err, nil)
		ids = append(ids, string(put.Session.ClientId))
	}
	equal(t, ids[1], ids[0])
	equal(t, ids[2] == ids[0], false)
}

func TestRegistrationReturnsWithTheLastValueThatWasNotRefused(t *testing.T) {
	s, put := newScript(t), &pb.PutRequest{}
	register := background(func() (*Registration, error) { return s.Register(t.Context(), "a", []byte("up"), time.Hour) })
	s.expect("Put", put).answer(&pb.WriteResponse{})
	registration, err := register()
	is(t, err, nil)
	set := func(ctx context.Context, value string) func() (any, error) {
		return background(func() (any, error) { return nil, registration.Set(ctx, []byte(value)) })
	}

	ctx, cancel := context.WithCancel(t.Context())
	unanswered := set(ctx, "busy")
	s.expect("Put", put)
	cancel()
	_, err = unanswered()
	is(t, err, ErrOutcomeUnknown)
	equal(t, string(*registration.value.Load()), "busy")
	taken := set(t.Context(), "draining")
	s.expect("Put", put).answer(&pb.WriteResponse{Code: pb.Code_NOT_OWNER})
	_, err = taken()
	is(t, err, ErrNotOwner)
	refused := set(t.Context(), "larger")
	s.expect("Put", put).fail(pb.Failure_QUOTA_EXCEEDED, false)
	_, err = refused()
	is(t, err, ErrQuotaExceeded)
	is(t, registration.Set(ctx, nil), Code("INVALID_VALUE"))

	held, _ := registration.current()
	held.lose("the test says so")
	s.expect("Put", put).answer(&pb.WriteResponse{})
	equal(t, string(put.Value), "draining")
	equal(t, put.GetTtlMs(), millis(time.Hour))

	closed := background(func() (any, error) { return nil, registration.Close() })
	s.expect("DropOwner", &pb.DropOwnerRequest{}).answer(&pb.OwnedResponse{})
	_, err = closed()
	is(t, err, nil)
	is(t, registration.Set(t.Context(), []byte("late")), ErrClosed, ErrDidNotHappen)
}

// reregistering returns a lost registration whose put of the value "up" is under way.
func reregistering(t *testing.T, put *pb.PutRequest) (*script, *Registration, incoming) {
	s := newScript(t)
	register := background(func() (*Registration, error) { return s.Register(t.Context(), "a", []byte("up"), time.Hour) })
	s.expect("Put", put).answer(&pb.WriteResponse{})
	registration, err := register()
	is(t, err, nil)
	held, _ := registration.current()
	held.lose("the test says so")
	return s, registration, s.expect("Put", put)
}

func TestLatePutOfARegistrationDoesNotUndoASetThatGaveUp(t *testing.T) {
	put := &pb.PutRequest{}
	s, registration, late := reregistering(t, put)
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	is(t, registration.Set(ctx, []byte("draining")), context.DeadlineExceeded)
	late.answer(&pb.WriteResponse{})
	eventually(t, func() bool { return registration.Err() == nil || len(s.calls) > 0 })
	is(t, registration.Err(), ErrLost)
	s.expect("Put", put).answer(&pb.WriteResponse{})
	equal(t, string(put.Value), "draining")
	is(t, registration.Wait(t.Context()), nil)
}

func TestSetFollowsTheRetriesOfARegistration(t *testing.T) {
	put := &pb.PutRequest{}
	s, registration, late := reregistering(t, put)
	set := background(func() (any, error) { return nil, registration.Set(t.Context(), []byte("draining")) })
	s.expectNone()
	late.fail(pb.Failure_TIMEOUT, true)
	s.expect("Put", put).answer(&pb.WriteResponse{})
	retried := put.Session.Sequence
	s.expect("Put", put).answer(&pb.WriteResponse{})
	equal(t, string(put.Value), "draining")
	equal(t, put.Session.AcknowledgedBelow, retried+1)
	_, err := set()
	is(t, err, nil)
}

func TestCloseMakesTheStoreRefuseALatePutOfTheRegistration(t *testing.T) {
	put, drop := &pb.PutRequest{}, &pb.DropOwnerRequest{}
	s, registration, _ := reregistering(t, put)
	closed := background(func() (any, error) { return nil, registration.Close() })
	s.expect("DropOwner", drop).answer(&pb.OwnedResponse{})
	equal(t, drop.Session.AcknowledgedBelow, put.Session.Sequence+1)
	_, err := closed()
	is(t, err, nil)
	s.expectNone()
}
