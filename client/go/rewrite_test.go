package dtkv

import (
	"testing"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// A renewal is due every second.
const shortTTL = 3 * time.Second

func (s *script) expectValue(value string) incoming {
	s.t.Helper()
	put := &pb.PutRequest{}
	call := s.expect("Put", put)
	equal(s.t, string(put.Value), value)
	return call
}

func (s *script) expectNodeRenewal() incoming {
	s.t.Helper()
	return s.expect("UpdateTtl", &pb.UpdateTtlRequest{})
}

func registeredAsUp(t *testing.T) (*script, *Registration) {
	s := newScript(t)
	register := background(func() (*Registration, error) { return s.Register(t.Context(), "a", []byte("up"), shortTTL) })
	s.expectValue("up").answer(&pb.WriteResponse{Index: 10})
	registration, err := register()
	is(t, err, nil)
	return s, registration
}

func draining(t *testing.T) *script {
	s, registration := registeredAsUp(t)
	go registration.Set(t.Context(), []byte("draining"))
	s.expectValue("draining").answer(&pb.WriteResponse{Index: 20})
	return s
}

func TestReplacedValueIsWrittenAgainOnceAfterTheIndexJumps(t *testing.T) {
	for name, index := range map[string]uint64{"back": 15, "to the time in µs": 1_800_000_000_000_000} {
		t.Run(name, func(t *testing.T) {
			s := draining(t)
			s.expectNodeRenewal().answer(&pb.WriteResponse{Index: index})
			s.expectValue("draining").answer(&pb.WriteResponse{Index: index + 1})
			s.expectNodeRenewal().answer(&pb.WriteResponse{Index: index + 2})
			s.expectNone()
		})
	}
}

func TestRewriteAfterAFailedRenewalIsRetriedAndHoldsUpNoRenewal(t *testing.T) {
	s := draining(t)
	s.expectNodeRenewal().fail(pb.Failure_GROUP_NOT_READY, false)
	s.expectNodeRenewal().answer(&pb.WriteResponse{Index: 30})
	slow := s.expectValue("draining")
	s.expectNodeRenewal().answer(&pb.WriteResponse{Index: 31})
	s.expectNone()
	slow.fail(pb.Failure_QUOTA_EXCEEDED, false)
	s.expectNodeRenewal().answer(&pb.WriteResponse{Index: 32})
	s.expectValue("draining")
}

func TestUnchangedValueIsNotWrittenAgain(t *testing.T) {
	s, _ := registeredAsUp(t)
	s.expectNodeRenewal().fail(pb.Failure_GROUP_NOT_READY, false)
	s.expectNodeRenewal().answer(&pb.WriteResponse{Index: 5})
	s.expectNone()
}

func TestLeaderWritesItsLastAcceptedValueAgainAfterAFailedRenewal(t *testing.T) {
	s, grant := newScript(t), &pb.LockResponse{FencingToken: 7}
	elect := background(func() (*Lock, error) { return s.Elect(t.Context(), "a", []byte("up"), shortTTL) })
	s.expect("TryLock", &pb.TryLockRequest{}).answer(grant)
	s.expectValue("up").answer(&pb.WriteResponse{})
	lock, err := elect()
	is(t, err, nil)
	go lock.Proclaim(t.Context(), []byte("ready"))
	s.expectValue("ready").answer(&pb.WriteResponse{})
	go lock.Proclaim(t.Context(), []byte("refused"))
	s.expectValue("refused").fail(pb.Failure_QUOTA_EXCEEDED, false)

	s.expectRenewal().fail(pb.Failure_GROUP_NOT_READY, false)
	s.expectRenewal().answer(grant)
	s.expectNodeRenewal().answer(&pb.WriteResponse{})
	put := &pb.PutRequest{}
	s.expect("Put", put)
	equal(t, string(put.Value), "ready")
	equal(t, put.Guard.GetFencingToken(), 7)
}
