package dtkv

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

const (
	ttlMin = 100 * time.Millisecond
	// The pool of spare client ids has this size. Owners reuse ids, because a group remembers each id for an hour.
	sparesMax = 1024
	// An id is used for this many registrations at most.
	registrationsMax = 64
	// A failed or canceled acquisition waits this long for its cleanup, which then continues in the background.
	cleanupWait = time.Second
)

// owner is the client id behind one lock or registration. Each has its own id, so that goroutines exclude each other as
// processes do, and dropping the id's nodes affects nothing else.
type owner struct {
	op
	store    *Store
	ttl      time.Duration
	ctx      context.Context // Ends when the owner or the client is closed.
	end      context.CancelCauseFunc
	dropped  chan struct{}
	dropErr  error
	writing  chan struct{} // A cancelable mutex for writes of the value. The drop takes it and never releases it.
	mayOwn   bool          // A write of the acquisition may have created a node.
	hedger   hedger
	rewriter rewriter

	isRegistration bool
}

// start runs acquire and returns its error. In the background, it then runs keep, and finally drops the owner.
func (o *owner) start(ctx context.Context, s *Store, acquire func(context.Context) error, keep func()) error {
	if o.ttl < ttlMin {
		return o.error("INVALID_TTL", fmt.Sprintf("the TTL is %v, it must be at least %v; 10s outlasts an election", o.ttl, ttlMin))
	}
	o.store = &Store{route: s.route, allowEmpty: s.allowEmpty}
	o.dropped = make(chan struct{})
	o.store.session = o.takeSession(s)
	o.writing = make(chan struct{}, 1)
	o.ctx, o.end = context.WithCancelCause(s.client.life)
	ctx, cancel := until(ctx, o.ctx)
	defer cancel()
	acquired := make(chan error, 1)
	err := s.client.spawn(o.op, func() {
		defer close(o.dropped)
		defer o.end(ErrClosed)
		err := acquire(ctx)
		if acquired <- err; err == nil {
			keep()
		}
		if !errors.Is(err, ErrLocked) {
			o.dropErr = o.drop()
		}
		if o.dropErr == nil {
			select {
			case s.spares <- o.store.session:
			default:
			}
		} else if err == nil {
			s.client.config.Logger.Warn("dtkv: leaving a key to expire", "error", o.dropErr)
		}
	})
	if err != nil {
		return err
	}
	if err = <-acquired; err != nil {
		return o.awaitCleanup(err)
	}
	return nil
}

// takeSession returns the next spare client id if it is safe to reuse, and otherwise a new one.
func (o *owner) takeSession(s *Store) (taken *session) {
	select {
	case taken = <-s.spares:
	default:
	}
	if taken == nil || !o.fits(taken) {
		taken = newSession(s.client.ownerPrefix)
	}
	if o.isRegistration {
		taken.registered = append(taken.registered, o.key)
	}
	return taken
}

func (o *owner) fits(spare *session) bool {
	if spare.renewedTTL != 0 && spare.renewedTTL < o.ttl {
		return false // A late renewal of an earlier hold could shorten this one.
	}
	// A restore could bring back an earlier value of the same id at this key, which would be mistaken for this
	// registration.
	return !o.isRegistration || len(spare.registered) < registrationsMax && !slices.Contains(spare.registered, o.key)
}

// awaitCleanup returns the error of a failed acquisition. The outcome is unknown if the acquisition may have left a
// node that is not yet dropped.
func (o *owner) awaitCleanup(err error) error {
	select {
	case <-o.dropped:
		if o.dropErr == nil {
			return err
		}
	case <-time.After(cleanupWait):
	}
	if e, ok := errors.AsType[*Error](err); ok && o.mayOwn {
		unknown := *e
		unknown.Unknown, unknown.Message = true, e.Message+"; the key may stay taken until it expires"
		return &unknown
	}
	return err
}

// shard returns a view of the store that routes to the shard of the owner's key, for calls that would otherwise go to
// all shards.
func (o *owner) shard() *Store {
	view := *o.store
	view.partition = o.key
	return &view
}

// unnumbered returns the session for a renewal, which is harmless to repeat.
func (o *owner) unnumbered() *pb.Session { return &pb.Session{ClientId: o.store.session.id[:]} }

// extendNode starts the TTL of one temporary node again, and returns when the successful request was sent.
func (o *owner) extendNode(ctx context.Context, key string) (time.Time, error) {
	request := &pb.UpdateTtlRequest{GroupId: o.store.group, Key: []byte(key), TtlMs: millis(o.ttl), Session: o.unnumbered()}
	response, highest := &pb.WriteResponse{}, o.rewriter.highestIndex()
	sent, err := o.hedger.call(ctx, o.store.route, op{"renew", key}, pb.Kv_UpdateTtl_FullMethodName, request, response)
	if err == nil {
		o.rewriter.recordRenewal(response.Index, highest, o.hedger.hasFailed.Swap(false))
	}
	return sent, err
}

// exclusively serializes the writes of the owner's value. It allows none after the drop, because another owner may then
// reuse the id.
func (o *owner) exclusively(ctx context.Context, write func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, o.store.client.config.Timeout)
	defer cancel()
	ctx, stop := until(ctx, o.ctx)
	defer stop()
	select {
	case o.writing <- struct{}{}:
		defer func() { <-o.writing }()
		return write(ctx)
	case <-ctx.Done():
		e := o.wrap(whyDone(ctx))
		e.transient = o.ctx.Err() == nil
		return e
	}
}

// drop removes all nodes of the owner. It is a numbered write, so the store also refuses earlier requests that are
// still in flight.
func (o *owner) drop() error {
	o.writing <- struct{}{}
	ctx, cancel := context.WithTimeout(context.Background(), o.ttl)
	defer cancel()
	request := &pb.DropOwnerRequest{GroupId: o.store.group}
	return o.shard().write(ctx, op{"release", o.key}, pb.Kv_DropOwner_FullMethodName, request, &request.Session, &pb.OwnedResponse{})
}

func (o *owner) close() error {
	o.end(ErrClosed)
	<-o.dropped
	return o.dropErr
}

// term is the time from an acquisition to its loss or release.
type term struct {
	owner *owner
	ctx   context.Context
	end   context.CancelCauseFunc
	sent  atomic.Pointer[time.Time] // When the last successful acquisition or renewal was sent. The TTL counts from then.
}

// begin starts a term. It returns nil if more than half of the TTL has passed since the request was sent.
func (o *owner) begin(sent time.Time) *term {
	if time.Since(sent) > o.ttl/2 {
		return nil
	}
	t := &term{owner: o}
	t.ctx, t.end = context.WithCancelCause(o.ctx)
	t.sent.Store(&sent)
	return t
}

// deadline leaves a tenth of the TTL for the program to stop, and for clocks that run at different rates.
func (t *term) deadline() time.Time { return t.sent.Load().Add(t.owner.ttl - t.owner.ttl/10) }

func (t *term) lose(why string) {
	t.end(fmt.Errorf("dtkv: %s %q: %w: %s", t.owner.name, t.owner.key, ErrLost, why))
}

// err returns why the term has ended, or nil. It checks the clock itself, because after a process pause the caller may
// run before any timer fires.
func (t *term) err() error {
	if !time.Now().Before(t.deadline()) {
		t.lose("it could not be renewed in time")
	}
	return context.Cause(t.ctx)
}

// renew calls extend after each third of the TTL, until the term ends. extend returns the time from which the new TTL
// counts. It must name the key that it renews, because a restore can bring back earlier nodes of the same id.
func (t *term) renew(extend func(context.Context) (time.Time, error)) {
	for t.err() == nil && sleep(t.ctx, t.owner.ttl/3-time.Since(*t.sent.Load())) {
		ctx, cancel := context.WithDeadline(t.ctx, t.deadline())
		// The loss is reported in time even if the call hangs, for example in a logger.
		stop := context.AfterFunc(ctx, func() { _ = t.err() })
		t.owner.store.session.renewedTTL = t.owner.ttl
		sent, err := extend(ctx)
		stop()
		cancel()
		switch {
		case t.err() != nil || isTransient(err):
		case err == nil:
			t.sent.Store(&sent)
			if t.owner.rewriter.begin() {
				go t.rewrite()
			}
		case provesLoss(err):
			t.lose(err.Error())
		default:
			t.owner.store.client.config.Logger.Warn("dtkv: a renewal has failed, still trying", "error", err)
			sleep(t.ctx, min(t.owner.ttl/10, time.Second))
		}
	}
}

// provesLoss reports whether the store has refused a renewal. An error of a proxy, an interceptor or one broken node
// says nothing about the key.
func provesLoss(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code != "" && e.Code != errInternal
}

// tooSlow is the error of an acquisition for which begin has returned nil.
func (o *owner) tooSlow() error {
	e := o.error("TIMEOUT", fmt.Sprintf("the store took more than half of the TTL of %v; choose a longer one", o.ttl))
	e.transient = true
	return e
}
