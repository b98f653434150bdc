package dtkv

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// Guard names one grant of a lock, for [Store.Guarded].
type Guard struct {
	Lock  string
	Token uint64
}

// Lock is one grant of a lock. The client renews it until it is closed or lost, and never acquires it again.
type Lock struct {
	owner     owner
	term      *term
	token     uint64
	announced string // The key of a temporary node that is renewed and dropped with the lock, if there is one.
}

// Lock waits in the queue of a lock until it holds it, also through outages. It creates missing parents. If the
// process dies, the lock is released after the TTL. The context limits only the wait, and its end leaves the queue.
//
// Locks are not reentrant: two calls exclude each other, also in one process.
func (s *Store) Lock(ctx context.Context, key string, ttl time.Duration) (*Lock, error) {
	return s.lock(ctx, key, ttl, true, nil)
}

// TryLock is like [Store.Lock], but fails with [ErrLocked] instead of waiting.
func (s *Store) TryLock(ctx context.Context, key string, ttl time.Duration) (*Lock, error) {
	return s.lock(ctx, key, ttl, false, nil)
}

// announcer writes the temporary node that accompanies a lock, such as the value of an election's leader.
type announcer func(context.Context, *Lock) error

func (s *Store) lock(ctx context.Context, key string, ttl time.Duration, queue bool, announce announcer) (*Lock, error) {
	l := &Lock{owner: owner{op: op{"lock", key}, ttl: ttl}}
	acquire := func(ctx context.Context) error { return l.acquire(ctx, queue, announce) }
	err := l.owner.start(ctx, s, acquire, func() {
		l.term.renew(l.extend)
		sleep(l.owner.ctx, ttl) // After a loss, the program may need the rest of the TTL to stop.
	})
	if err != nil {
		return nil, err
	}
	return l, nil
}

func (l *Lock) acquire(ctx context.Context, queue bool, announce announcer) error {
	o, began := &l.owner, time.Now()
	request := &pb.TryLockRequest{GroupId: o.store.group, Key: []byte(o.key), HoldMs: millis(o.ttl)}
	if queue {
		request.WaitMs = request.HoldMs
	}
	for ctx.Err() == nil {
		sent, response := time.Now(), &pb.LockResponse{}
		err := o.store.write(ctx, o.op, pb.Kv_TryLock_FullMethodName, request, &request.Session, response)
		o.mayOwn = o.mayOwn || !errors.Is(err, ErrDidNotHappen) || queue && errors.Is(err, ErrLocked)
		if l.token = response.FencingToken; err == nil && announce != nil {
			err = announce(ctx, l)
		}
		switch {
		case err == nil:
			if l.term = o.begin(sent); l.term != nil {
				return nil
			}
			err = o.tooSlow()
		case errors.Is(err, ErrLocked) && queue:
			l.awaitGrant(ctx, response.Index, sent.Add(o.ttl/3))
			continue
		case errors.Is(err, ErrFenced):
			continue
		case errors.Is(err, ErrNoParent):
			if err = o.store.Mkdir(ctx, o.key[:max(strings.LastIndex(o.key, "."), 0)], CreateParents); err == nil {
				continue
			}
		}
		if !isTransient(err) || !queue && time.Since(began) >= o.store.client.config.Timeout {
			return err
		}
		if sleep(ctx, backoff(0)) {
			o.store.client.config.Logger.Warn("dtkv: still trying to get a lock", "error", err)
		}
	}
	return o.wrap(whyDone(ctx))
}

// extend renews this grant. It compares the token itself, because a guard would need the right to read.
func (l *Lock) extend(ctx context.Context) (time.Time, error) {
	o, response := &l.owner, &pb.LockResponse{}
	request := &pb.UpdateLeaseRequest{GroupId: o.store.group, Key: []byte(o.key), HoldMs: millis(o.ttl), Session: o.unnumbered()}
	renewal := op{"renew", o.key}
	sent, err := o.hedger.call(ctx, o.store.route, renewal, pb.Kv_UpdateLease_FullMethodName, request, response)
	if err != nil {
		return sent, err
	}
	if response.FencingToken != l.token {
		return sent, renewal.error(ErrFenced, "the store has another grant")
	}
	if l.announced != "" {
		_, err = o.extendNode(ctx, l.announced) // Renewed second, so the lock expires before this node.
	}
	return sent, err
}

// awaitGrant watches the owner's entry in the lock's queue. It returns when the entry has got a token, is gone, or
// needs renewing. The caller then asks for the lock again.
func (l *Lock) awaitGrant(ctx context.Context, queued uint64, renewal time.Time) {
	ctx, cancel := context.WithDeadline(ctx, renewal)
	defer cancel()
	o, s := l.owner.op, l.owner.store
	request := &pb.WatchStateRequest{GroupId: s.group, Keys: []*pb.WatchedKey{{Key: fmt.Appendf(nil, "%s.%x", o.key, s.session.id)}}}
	err := stream(ctx, s.route, o, pb.Kv_WatchState_FullMethodName, request, new(silentStreams), func(response *pb.WatchStateResponse) bool {
		return !slices.ContainsFunc(response.States, func(state *pb.WatchedState) bool {
			if !state.Exists {
				return state.Index > queued
			}
			return state.Index >= queued && !bytes.HasSuffix(state.Value, make([]byte, 8))
		})
	})
	if err != nil {
		sleep(ctx, backoff(4)) // Polling works too, for example without the right to read.
	}
}

// Token returns the fencing token, which is higher than that of every earlier grant.
func (l *Lock) Token() uint64 { return l.token }

// Guard returns the argument for [Store.Guarded].
func (l *Lock) Guard() Guard { return Guard{l.owner.key, l.token} }

// Context returns a context for the work that needs the lock. It ends when the lock is closed or lost. If renewals
// fail, that is before the TTL can have run out.
func (l *Lock) Context() context.Context { return l.term.ctx }

// Err returns nil while the lock is held. Otherwise the error matches [ErrLost] or [ErrClosed].
func (l *Lock) Err() error { return l.term.err() }

// Close releases the lock; if that fails, it expires. The error matches [ErrLost] if the lock was lost before.
func (l *Lock) Close() error {
	before := l.Err()
	err := l.owner.close()
	if errors.Is(before, ErrLost) {
		return before
	}
	return err
}
