package dtkv

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// dueLock is a lock whose renewal is due at once, and has half an hour to succeed.
func dueLock(t *testing.T) (*script, *Lock) {
	s := newScript(t)
	l := &Lock{owner: owner{op: op{"lock", "a"}, store: s.Store, ttl: time.Hour, ctx: t.Context()}}
	l.term = l.owner.begin(time.Now().Add(-21 * time.Minute))
	go l.term.renew(l.extend)
	return s, l
}

func (s *script) expectRenewal() incoming {
	s.t.Helper()
	return s.expect("UpdateLease", &pb.UpdateLeaseRequest{})
}

// awaitRenewed waits until the TTL counts from a request that was sent after this time.
func awaitRenewed(t *testing.T, l *Lock, after time.Time) {
	t.Helper()
	eventually(t, func() bool { return l.Err() != nil || l.term.sent.Load().After(after) })
	is(t, l.Err(), nil)
}

func TestSilentRenewalIsHedgedAndTheTTLCountsFromTheRequestThatSucceeds(t *testing.T) {
	began := time.Now()
	s, l := dueLock(t)
	silent, hedge := s.expectRenewal(), s.expectRenewal()
	is(t, silent.Context().Err(), nil)
	hedge.answer(&pb.LockResponse{})
	awaitRenewed(t, l, began.Add(time.Second))
	<-silent.Context().Done()
	s.expectNone()
}

func TestSlowRenewalStillCountsBesideItsHedge(t *testing.T) {
	began := time.Now()
	s, l := dueLock(t)
	slow := s.expectRenewal()
	arrived := time.Now()
	s.expectRenewal()
	s.expectNone()
	slow.answer(&pb.LockResponse{})
	awaitRenewed(t, l, began)
	equal(t, l.term.sent.Load().Before(arrived), true)
}

func TestHedgeIsSentTwiceNearTheDeadlineUnlessManyStreamsAreOpen(t *testing.T) {
	for streams, hedgesInFiveSeconds := range map[int]int32{23: 10, 24: 5} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 7500*time.Millisecond)
			defer cancel()
			ls := &links{open: map[*link]bool{{users: 20}: true, {users: streams - 20}: true}}
			var hedges atomic.Int32
			stop := new(hedger).start(ctx, ls, func() { hedges.Add(1) })
			defer stop()
			time.Sleep(2500 * time.Millisecond)
			equal(t, hedges.Swap(0), 2)
			<-ctx.Done()
			equal(t, hedges.Load(), hedgesInFiveSeconds)
		})
	}
}

func TestRenewalIsNotHedgedAfterOverload(t *testing.T) {
	began := time.Now()
	s, l := dueLock(t)
	s.expectRenewal().fail(pb.Failure_OVERLOADED, false)
	retry := s.expectRenewal()
	s.expectNoneFor(1300 * time.Millisecond)
	retry.answer(&pb.LockResponse{})
	awaitRenewed(t, l, began)
}

func TestAcquisitionIsNeverHedged(t *testing.T) {
	s := newScript(t)
	go s.TryLock(t.Context(), "a", time.Hour)
	s.expect("TryLock", &pb.TryLockRequest{})
	go s.Register(t.Context(), "b", []byte("1"), time.Hour)
	s.expect("Put", &pb.PutRequest{})
	s.expectNoneFor(1300 * time.Millisecond)
}

func TestRenewalOutlastsErrorsThatAreNoRefusalOfTheStore(t *testing.T) {
	for name, fail := range map[string]func(incoming){
		"404 of a proxy": incoming.failLikeProxy,
		"broken node":    func(c incoming) { c.fail(pb.Failure_INTERNAL, false) },
		"foreign limit":  func(c incoming) { c.end <- status.Error(codes.ResourceExhausted, "") },
	} {
		t.Run(name, func(t *testing.T) {
			began := time.Now()
			s, l := dueLock(t)
			fail(s.expectRenewal())
			eventually(t, func() bool { return l.Err() != nil || len(s.calls) > 0 })
			is(t, l.Err(), nil)
			s.expectRenewal().answer(&pb.LockResponse{})
			awaitRenewed(t, l, began)
		})
	}
}

func TestRefusedRenewalLosesTheLockAtOnce(t *testing.T) {
	s, l := dueLock(t)
	s.expectRenewal().fail(pb.Failure_FORBIDDEN, false)
	<-l.Context().Done()
	is(t, l.Err(), ErrLost)
}
