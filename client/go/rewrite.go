package dtkv

import (
	"context"
	"sync"
)

// After a restore, indexes continue at the time in µs, so they leap by this much for each second since the previous
// restore. If ordinary writes advance them this far between two renewals, the false alarm costs only one more write.
const indexLeap = 1_000_000

// rewriter writes a replaced value again after a restore. The backup may hold an earlier value of the same owner, which
// renewals would keep alive forever. The signs of a restore are a failed renewal attempt, and an index that leaps or
// decreases.
type rewriter struct {
	mu        sync.Mutex
	write     func(context.Context) error // Writes the current value. Nil if that was never replaced.
	highest   uint64                      // The highest index of a write or renewal.
	isDue     bool
	isRunning bool
}

// replaced records how to write the new value.
func (r *rewriter) replaced(write func(context.Context) error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.write = write
}

func (r *rewriter) writeCurrent(ctx context.Context) error {
	r.mu.Lock()
	write := r.write
	r.mu.Unlock()
	return write(ctx)
}

func (r *rewriter) recordIndex(index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.highest = max(r.highest, index)
}

func (r *rewriter) highestIndex() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.highest
}

// recordRenewal compares with the highest index from before the request, because a write may overtake a renewal.
func (r *rewriter) recordRenewal(index, highestBefore uint64, followsFailure bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	hasJumped := index < highestBefore || index > highestBefore+indexLeap
	if hasJumped || index > r.highest {
		r.highest = index
	}
	if r.write != nil && (hasJumped || followsFailure) {
		r.isDue = true
	}
}

// begin reports whether a rewrite is due and none is running. If so, the caller must write the value, and then call
// finish.
func (r *rewriter) begin() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isDue || r.isRunning {
		return false
	}
	r.isDue, r.isRunning = false, true
	return true
}

func (r *rewriter) finish(err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.isDue = r.isDue || err != nil
	r.isRunning = false
}

// rewrite writes the current value again. It runs concurrently with the renewals, because a store that throttles writes
// still accepts renewals. After a failure, the next renewal starts it again.
func (t *term) rewrite() {
	o := t.owner
	err := o.exclusively(t.ctx, o.rewriter.writeCurrent)
	o.rewriter.finish(err)
	if err != nil && t.ctx.Err() == nil {
		o.store.client.config.Logger.Warn("dtkv: cannot write a value again, still trying", "error", err)
	}
}
