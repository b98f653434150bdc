package dtkv

import (
	"context"
	"crypto/rand"
	"fmt"
	mathrand "math/rand/v2"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// A group's deduplication cache keeps this many answers per client. Further writes wait, so that they evict no answer
// that a retry may need.
const window = 1024

// session is a client id with the sequence numbers of its writes, by which the store deduplicates retries.
type session struct {
	id    [16]byte
	slots chan struct{} // Holds one element for each unacknowledged write.

	// Only the current owner of the id uses these two fields.
	registered []string      // The keys at which the id has had a registration.
	renewedTTL time.Duration // The TTL of the id's last renewal, which is also the shortest; 0 before the first.

	mu             sync.Mutex
	next           uint64
	unacknowledged []uint64 // In order, from the oldest write that is under way.
	finished       map[uint64]bool
}

func newSession(ownerPrefix []byte) *session {
	s := &session{slots: make(chan struct{}, window), next: 1, finished: map[uint64]bool{}}
	rand.Read(s.id[:])
	s.id[6], s.id[8] = s.id[6]&0x0f|0x40, s.id[8]&0x3f|0x80 // A UUID of version 4.
	copy(s.id[:], ownerPrefix)
	return s
}

// begin numbers a write. It returns nil if the context ends first.
func (s *session) begin(ctx context.Context) *pb.Session {
	select {
	case s.slots <- struct{}{}:
	case <-ctx.Done():
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unacknowledged = append(s.unacknowledged, s.next)
	s.next++
	return &pb.Session{ClientId: s.id[:], Sequence: s.next - 1, AcknowledgedBelow: s.unacknowledged[0]}
}

// finish records that a write will not be sent again.
func (s *session) finish(sequence uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finished[sequence] = true
	for len(s.unacknowledged) > 0 && s.finished[s.unacknowledged[0]] {
		delete(s.finished, s.unacknowledged[0])
		s.unacknowledged = s.unacknowledged[1:]
		<-s.slots
	}
}

// skip jumps well above the lowest sequence number that the store accepts. Another user of the id, such as `dtkv
// drop-owner`, has raised that number, and may have used the next few.
func (s *session) skip(lowest uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.next = max(s.next, lowest+1<<16+mathrand.Uint64N(1<<20))
}

type answer interface {
	proto.Message
	GetCode() pb.Code
}

type writeAnswer interface {
	answer
	GetLowestSequence() uint64
}

// write sends a request exactly once, and turns a refusal into an error. field points to the request's session.
func (s *Store) write(ctx context.Context, o op, method string, request proto.Message, field **pb.Session, response writeAnswer) error {
	if len(s.reason) > reasonBytesMax {
		return o.error(ErrInvalidArgument, fmt.Sprintf("the reason has %d bytes, the limit is %d", len(s.reason), reasonBytesMax))
	}
	r := s.route
	r.writeReason = s.reason
	ctx, cancel := context.WithTimeout(ctx, s.client.config.Timeout)
	defer cancel()
	for failures := 0; ; failures++ {
		numbered := s.session.begin(ctx)
		if numbered == nil {
			return o.wrap(whyDone(ctx))
		}
		*field = numbered
		err := func() error {
			// The caller may recover from a panic, and a number that stays open would block later writes.
			defer s.session.finish(numbered.Sequence)
			return r.call(ctx, o, method, request, response, numbered)
		}()
		if err != nil {
			return err
		}
		code := response.GetCode()
		if code != pb.Code_SESSION_EXPIRED {
			return o.check(code)
		}
		s.session.skip(response.GetLowestSequence())
		// If no attempt had an unknown outcome, the write has not happened, and can be sent under a new number.
		if numbered.Retry || !sleep(ctx, backoff(failures)) {
			e := o.error(Code(code.String()), advice[code])
			e.Unknown, e.transient = numbered.Retry, true
			return e
		}
	}
}
