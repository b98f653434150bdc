package dtkv

import (
	"context"
	"testing"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

func TestCanceledLockCannotBeGrantedLater(t *testing.T) {
	s, try, drop := newScript(t), &pb.TryLockRequest{}, &pb.DropOwnerRequest{}
	ctx, cancel := context.WithCancel(t.Context())
	lock := background(func() (*Lock, error) { return s.Lock(ctx, "a", time.Hour) })
	s.expect("TryLock", try)
	cancel()
	s.expect("DropOwner", drop).answer(&pb.OwnedResponse{})
	equal(t, string(drop.Session.ClientId), string(try.Session.ClientId))
	equal(t, drop.Session.AcknowledgedBelow, try.Session.Sequence+1)
	_, err := lock()
	is(t, err, context.Canceled)
}

func TestClockReportsLossBeforeTheTTL(t *testing.T) {
	o := &owner{ttl: time.Hour, ctx: t.Context()}
	equal(t, o.begin(time.Now().Add(-31*time.Minute)), nil)
	held := o.begin(time.Now())
	is(t, held.err(), nil)
	held.sent.Store(new(time.Now().Add(-55 * time.Minute)))
	is(t, held.err(), ErrLost)
	is(t, held.ctx.Err(), context.Canceled)
}

func TestCanceledLockIsUnknownIfItsReleaseFails(t *testing.T) {
	s := newScript(t)
	ctx, cancel := context.WithCancel(t.Context())
	lock := background(func() (*Lock, error) { return s.Lock(ctx, "a", time.Hour) })
	s.expect("TryLock", &pb.TryLockRequest{})
	cancel()
	s.expect("DropOwner", &pb.DropOwnerRequest{}).fail(pb.Failure_INTERNAL, false)
	_, err := lock()
	is(t, err, ErrOutcomeUnknown, context.Canceled)
}

func TestLeaderRemovesItsValueOfAnEarlierGrant(t *testing.T) {
	s, try, put, remove := newScript(t), &pb.TryLockRequest{}, &pb.PutRequest{}, &pb.RemoveRequest{}
	elect := background(func() (*Lock, error) { return s.Elect(t.Context(), "a", []byte("1"), time.Hour) })
	s.expect("TryLock", try).answer(&pb.LockResponse{FencingToken: 1})
	s.expect("Put", put).fail(pb.Failure_TIMEOUT, true)
	s.expect("Put", put).answer(&pb.WriteResponse{Code: pb.Code_SESSION_EXPIRED})
	s.expect("TryLock", try).answer(&pb.LockResponse{FencingToken: 2})
	s.expect("Remove", remove).answer(&pb.WriteResponse{})
	s.expect("Put", put).answer(&pb.WriteResponse{})
	equal(t, string(remove.Key), "a.leader-1")
	equal(t, string(put.Key), "a.leader-2")
	_, err := elect()
	is(t, err, nil)
}

func TestRenewalNamesWhatItHoldsAndNoticesAnEarlierGrant(t *testing.T) {
	s, lease, ttl := newScript(t), &pb.UpdateLeaseRequest{}, &pb.UpdateTtlRequest{}
	elect := background(func() (*Lock, error) { return s.Elect(t.Context(), "a", []byte("1"), time.Hour) })
	s.expect("TryLock", &pb.TryLockRequest{}).answer(&pb.LockResponse{FencingToken: 9})
	s.expect("Put", &pb.PutRequest{}).answer(&pb.WriteResponse{})
	lock, err := elect()
	is(t, err, nil)
	extend := func() (time.Time, error) { return lock.extend(t.Context()) }
	extended := background(extend)
	s.expect("UpdateLease", lease).answer(&pb.LockResponse{FencingToken: 9})
	s.expect("UpdateTtl", ttl).answer(&pb.WriteResponse{})
	equal(t, string(lease.Key)+" "+string(ttl.Key), "a.lock a.leader-9")
	_, err = extended()
	is(t, err, nil)
	extended = background(extend)
	s.expect("UpdateLease", lease).answer(&pb.LockResponse{FencingToken: 5})
	_, err = extended()
	is(t, err, ErrFenced)
}

func TestIDThatHasRenewedGetsNoLongerTTL(t *testing.T) {
	spare := &session{renewedTTL: time.Minute}
	equal(t, (&owner{ttl: time.Minute}).fits(spare), true)
	equal(t, (&owner{ttl: time.Hour}).fits(spare), false)
}
