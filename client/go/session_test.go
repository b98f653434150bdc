package dtkv

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc/metadata"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

func (s *script) startPut(ctx context.Context) func() (PutResult, error) {
	return background(func() (PutResult, error) { return s.Put(ctx, "a", []byte("1")) })
}

func TestOpenWriteIsNeitherAcknowledgedNorDisplaced(t *testing.T) {
	s := newSession(nil)
	slow := s.begin(t.Context())
	for range window - 1 {
		quick := s.begin(t.Context())
		equal(t, quick.AcknowledgedBelow, slow.Sequence)
		s.finish(quick.Sequence)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Millisecond)
	defer cancel()
	equal(t, s.begin(ctx), nil)
	s.finish(slow.Sequence)
	equal(t, s.begin(t.Context()).AcknowledgedBelow, window+1)
}

func TestUnknownOutcomeSurvivesDefiniteFailure(t *testing.T) {
	s, request := newScript(t), &pb.PutRequest{}
	put := s.startPut(t.Context())
	s.expect("Put", request).fail(pb.Failure_TIMEOUT, true)
	retry := s.expect("Put", request)
	retry.fail(pb.Failure_QUOTA_EXCEEDED, false)
	equal(t, fmt.Sprintf("%.8s %d %t", request.Session.ClientId, request.Session.Sequence, request.Session.Retry), "identity 1 true")
	equal(t, fmt.Sprint(metadata.ValueFromIncomingContext(retry.Context(), clusterHeader)), "[first]")
	_, err := put()
	is(t, err, ErrOutcomeUnknown, ErrQuotaExceeded)
}

func TestExpiredSessionRenumbersOnlyWriteThatDidNotHappen(t *testing.T) {
	s, request, expired := newScript(t), &pb.PutRequest{}, &pb.WriteResponse{Code: pb.Code_SESSION_EXPIRED, LowestSequence: new(uint64(1 << 40))}
	put := s.startPut(t.Context())
	s.expect("Put", request).answer(expired)
	s.expect("Put", request).fail(pb.Failure_TIMEOUT, true)
	equal(t, request.Session.Sequence > *expired.LowestSequence+window, true)
	equal(t, request.Session.AcknowledgedBelow, request.Session.Sequence)
	s.expect("Put", request).answer(expired)
	_, err := put()
	is(t, err, ErrOutcomeUnknown, Code("SESSION_EXPIRED"))
}

func TestCanceledWriteIsUnknownOnlyIfSent(t *testing.T) {
	s := newScript(t)
	ctx, cancel := context.WithCancelCause(t.Context())
	put := s.startPut(ctx)
	s.expect("Put", &pb.PutRequest{})
	cancel(op{}.check(pb.Code_NOT_FOUND)) // As an errgroup does with the error of another call.
	_, err := put()
	is(t, err, ErrOutcomeUnknown, context.Canceled)
	equal(t, errors.Is(err, ErrDidNotHappen) || errors.Is(err, ErrNotFound), false)
	_, err = s.startPut(ctx)()
	is(t, err, ErrDidNotHappen, context.Canceled)
}

func TestWriteWithoutConnectionDidNotHappen(t *testing.T) {
	s := newScript(t)
	s.server.Stop()
	s.client.links.retire()
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	_, err := s.startPut(ctx)()
	is(t, err, ErrDidNotHappen, context.DeadlineExceeded)
}

func TestCauseOfCancellationIsNotTakenForTheAnswer(t *testing.T) {
	s := newScript(t)
	for _, cause := range []error{ErrMismatch, ErrDidNotHappen} {
		ctx, cancel := context.WithCancelCause(t.Context())
		swap := background(func() (bool, error) { return s.CompareAndSet(ctx, "a", nil, []byte("1")) })
		s.expect("CompareAndSet", &pb.CompareAndSetRequest{})
		cancel(fmt.Errorf("another goroutine: %w", cause))
		_, err := swap()
		is(t, err, ErrOutcomeUnknown, context.Canceled)
		equal(t, errors.Is(err, cause), false)
	}
}
