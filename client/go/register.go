package dtkv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

const valueBytesMax = 1 << 20

// Registration is a temporary value that the client renews. After a loss, it writes the value again as soon as it can.
type Registration struct {
	owner owner
	value atomic.Pointer[[]byte]
	guard *pb.Guard

	mu       sync.Mutex
	term     *term
	replaced chan struct{} // Closed when the next term begins.
}

// Register creates a temporary value and its parents, and keeps it until the registration or the client is closed.
// If the process dies, the value expires after the TTL. The context limits only this call.
//
// After a crash, the key still belongs to the previous process. So Register waits for up to the TTL plus the client's
// timeout before it fails with [ErrNotOwner].
func (s *Store) Register(ctx context.Context, key string, value []byte, ttl time.Duration) (*Registration, error) {
	r := &Registration{
		owner: owner{op: op{"register", key}, ttl: ttl, isRegistration: true},
		guard: s.guard, replaced: make(chan struct{}),
	}
	r.value.Store(new(bytes.Clone(value)))
	if err := r.owner.start(ctx, s, r.acquire, r.keep); err != nil {
		return nil, err
	}
	return r, nil
}

func (r *Registration) acquire(ctx context.Context) error {
	o, began := &r.owner, time.Now()
	for failures := 0; ; failures++ {
		err := r.put(ctx)
		timeout := o.store.client.config.Timeout
		if errors.Is(err, ErrNotOwner) {
			timeout += o.ttl
		} else if !isTransient(err) {
			return err
		}
		if time.Since(began) >= timeout {
			return err
		}
		if !sleep(ctx, backoff(failures)) {
			e, _ := errors.AsType[*Error](err)
			e.cause = whyDone(ctx)
			return e
		}
	}
}

// Set replaces the value, for example with "draining". After a loss, the client registers with the new value, also if
// Set has failed because of an outage, or with [ErrNotOwner]. It keeps the previous one after other refusals.
func (r *Registration) Set(ctx context.Context, value []byte) error {
	// Validate here, because during an outage no node would. An invalid value would then be kept, and block every later
	// registration.
	if len(value) > valueBytesMax {
		return r.owner.check(pb.Code_VALUE_TOO_LONG)
	}
	if len(value) == 0 && !r.owner.store.allowEmpty {
		return r.owner.check(pb.Code_INVALID_VALUE)
	}
	own, hasStarted := bytes.Clone(value), false
	err := r.owner.exclusively(ctx, func(ctx context.Context) error {
		hasStarted = true
		err := r.write(ctx, own)
		if !isRefusal(err) {
			r.replace(own)
		}
		return err
	})
	if !hasStarted {
		r.replace(own)
	}
	return err
}

func (r *Registration) replace(value []byte) {
	r.value.Store(&value)
	r.owner.rewriter.replaced(r.writeLatest)
}

// isRefusal reports whether the store has refused a value itself, so that waiting would not help.
func isRefusal(err error) bool {
	e, ok := errors.AsType[*Error](err)
	return ok && e.Code != "" && e.Code != ErrNotOwner && !e.transient && !e.Unknown
}

func (r *Registration) write(ctx context.Context, value []byte) error {
	guarded := *r.owner.store
	guarded.guard = r.guard
	result, err := guarded.Put(ctx, r.owner.key, value, CreateParents, TTL(r.owner.ttl))
	r.owner.rewriter.recordIndex(result.Index)
	return err
}

// writeLatest writes until the stored value is the latest. A Set that times out while it waits for this write still
// replaces the value.
func (r *Registration) writeLatest(ctx context.Context) error {
	for {
		value := r.value.Load()
		if err := r.write(ctx, *value); err != nil || r.value.Load() == value {
			return err
		}
	}
}

func (r *Registration) put(ctx context.Context) error {
	o, sent := &r.owner, time.Now()
	err := o.exclusively(ctx, r.writeLatest)
	o.mayOwn = o.mayOwn || !errors.Is(err, ErrDidNotHappen)
	if err != nil {
		return err
	}
	t := o.begin(sent)
	if t == nil {
		return o.tooSlow()
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	close(r.replaced)
	r.term, r.replaced = t, make(chan struct{})
	return nil
}

func (r *Registration) keep() {
	for o := &r.owner; o.ctx.Err() == nil; {
		t, _ := r.current()
		t.renew(func(ctx context.Context) (time.Time, error) { return o.extendNode(ctx, o.key) })
		for err := t.err(); err != nil && o.ctx.Err() == nil; {
			o.store.client.config.Logger.Warn("dtkv: not registered, trying again", "error", err)
			if err = r.acquire(o.ctx); err != nil && !isTransient(err) {
				sleep(o.ctx, max(o.ttl/3, time.Second))
			}
		}
	}
}

func (r *Registration) current() (*term, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.term, r.replaced
}

// Err returns nil while the key is registered. Otherwise the error matches [ErrLost] or [ErrClosed].
func (r *Registration) Err() error {
	t, _ := r.current()
	return cmp.Or(context.Cause(r.owner.ctx), t.err())
}

// Lost returns a channel that is closed once the registration is lost or closed. After [Registration.Wait], call it
// again for the next loss.
func (r *Registration) Lost() <-chan struct{} {
	t, _ := r.current()
	return t.ctx.Done()
}

// Wait returns nil as soon as the key is registered, or an error once the context or the registration has ended.
func (r *Registration) Wait(ctx context.Context) error {
	ctx, cancel := until(ctx, r.owner.ctx)
	defer cancel()
	for ctx.Err() == nil {
		t, replaced := r.current()
		if t.err() == nil {
			return nil
		}
		select {
		case <-replaced:
		case <-ctx.Done():
		}
	}
	return r.owner.wrap(whyDone(ctx))
}

// Close removes the key, unless another owner has it by now. If that fails, the key expires.
func (r *Registration) Close() error { return r.owner.close() }
