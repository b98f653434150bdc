package dtkv

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"sync"
	"time"
)

const (
	// When the store refuses a cache, the cache retries after this pause, and logs one warning per this many refusals.
	refusalPause, refusalsPerWarning = time.Second, 60
	// A watch that has no events may report its progress only after a while.
	progressWait = 10 * time.Second
)

// Cache is a copy of all values below a directory, which a watch keeps current. It lags behind writes, also those of
// this client, and shows each write wholly or not at all.
//
// It keeps trying until it is closed, also while the store refuses it. Meanwhile it keeps its last state, and
// [Cache.Behind] returns the reason.
type Cache struct {
	ctx     context.Context
	end     context.CancelCauseFunc
	watcher *watcher

	mu      sync.RWMutex
	copy    wholeCopy
	reached position      // How far the watch has advanced the copy.
	catchUp *catchUp      // Nil unless an interruption has left the cache behind.
	changed chan struct{} // Closed and replaced by each change.
}

// Cache loads a directory, which need not exist. The context limits only the loading.
func (s *Store) Cache(ctx context.Context, key string) (*Cache, error) {
	o, loaded := op{"cache", key}, make(chan struct{})
	c := &Cache{watcher: s.watcher(key), changed: loaded}
	c.watcher.needsGoal, c.watcher.interrupted = true, c.fallBehind
	state, err := c.watcher.list(ctx)
	if err != nil {
		return nil, err
	}
	c.ctx, c.end = context.WithCancelCause(s.client.life)
	c.apply(update{listing: state})
	if err = s.client.spawn(o, c.run); err == nil {
		err = c.awaitLoad(ctx, o, loaded)
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// awaitLoad returns once the first listing has become a snapshot.
func (c *Cache) awaitLoad(ctx context.Context, o op, loaded <-chan struct{}) error {
	ctx, cancel := context.WithTimeout(ctx, c.watcher.store.client.config.Timeout+progressWait)
	defer cancel()
	select {
	case <-loaded:
		return nil
	case <-c.ctx.Done():
		if refusal, ok := c.Err().(*Error); ok {
			return refusal
		}
		return o.wrap(c.Err())
	case <-ctx.Done():
		e := o.wrap(whyDone(ctx))
		e.Message = fmt.Sprintf("gave up before the listing was current: %v; %s", c.Behind(), e.Message)
		return e
	}
}

func (c *Cache) run() {
	for refusals := 0; ; refusals++ {
		err := c.watcher.run(c.ctx, func(u update) bool {
			if u.listing == nil {
				refusals = 0
			}
			c.apply(u)
			return true
		})
		// Only this goroutine writes the copy.
		if hasLoaded := c.copy.shown != nil; !hasLoaded || c.ctx.Err() != nil {
			c.end(err)
			return
		}
		c.fallBehind(err)
		if refusals%refusalsPerWarning == 0 {
			c.watcher.store.client.config.Logger.Warn("dtkv: a cache is behind, still trying", "error", err)
		}
		// Start again from a listing, because the keyspace may be created again with other indexes.
		c.watcher.position = position{}
		sleep(c.ctx, refusalPause)
	}
}

// Follow yields a cache of a directory, at once and after changes. It ends with the context, or with an error
// if the first load fails or the client is closed. Then it closes the cache.
func (s *Store) Follow(ctx context.Context, key string) iter.Seq2[*Cache, error] {
	return func(yield func(*Cache, error) bool) {
		c, err := s.Cache(ctx, key)
		if err == nil {
			defer c.Close()
			for range c.Changes(ctx) {
				if !yield(c, nil) {
					return
				}
			}
			err = c.Err()
		}
		if ctx.Err() == nil {
			yield(nil, err)
		}
	}
}

func (c *Cache) apply(u update) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reached = c.watcher.position
	if c.copy.apply(u, c.reached) {
		close(c.changed)
		c.changed = make(chan struct{})
	}
	if u.listing != nil {
		c.endCatchUp() // A listing brings its own goal, which replaces that of the catch-up.
	}
	if shards := c.MissingShards(); len(shards) > 0 {
		c.interrupt(fmt.Errorf("dtkv: cache %q: the changes of the shards %v are held up", c.watcher.key, shards))
		return
	}
	c.advanceCatchUp()
}

func (c *Cache) fallBehind(reason error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.interrupt(reason)
}

// Get returns a copy of the value of a full key, or nil if there is none. An empty value is not nil.
// A write may arrive between two calls, so take values that belong together from one [Cache.Snapshot].
func (c *Cache) Get(key string) []byte {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return bytes.Clone(c.copy.shown[key])
}

// Snapshot returns a copy of all values at one moment, by their full keys.
func (c *Cache) Snapshot() map[string][]byte {
	all := c.shown()
	for key, value := range all {
		all[key] = bytes.Clone(value)
	}
	return all
}

// All yields the keys in order, with copies of the values that they had when the loop began.
func (c *Cache) All() iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		all := c.shown()
		for _, key := range slices.Sorted(maps.Keys(all)) {
			if !yield(key, bytes.Clone(all[key])) {
				return
			}
		}
	}
}

func (c *Cache) shown() values {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return maps.Clone(c.copy.shown)
}

// Changes runs the body of a range loop at once, and again after changes. It merges the changes that arrive while
// the body runs. The loop ends with the context, or with the cache: see [Cache.Err].
func (c *Cache) Changes(ctx context.Context) func(yield func() bool) {
	return func(yield func() bool) {
		for ctx.Err() == nil && c.Err() == nil {
			c.mu.RLock()
			changed := c.changed
			c.mu.RUnlock()
			if !yield() {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
			case <-c.ctx.Done():
			}
		}
	}
}

// MissingShards returns the shards whose changes are held up, while those of the others arrive.
func (c *Cache) MissingShards() []uint32 {
	shards, _ := c.watcher.missing.Load().([]uint32)
	return slices.Clone(shards)
}

// Behind returns nil while the cache is current. Otherwise it returns the reason, such as an outage, a missing shard or
// [ErrForbidden], until the cache has all changes that it has missed. It takes two progress intervals of the nodes,
// 10 s by default, to notice a silent connection.
func (c *Cache) Behind() error {
	c.mu.RLock()
	defer c.mu.RUnlock()
	switch {
	case c.Err() != nil:
		return c.Err()
	case c.catchUp != nil:
		return c.catchUp.cause
	case c.copy.staged != nil:
		return errReloading
	}
	return nil
}

// Err returns nil until the cache or its client is closed, and then [ErrClosed].
func (c *Cache) Err() error { return context.Cause(c.ctx) }

// Close stops the updates. The last state stays readable.
func (c *Cache) Close() error {
	c.end(ErrClosed)
	return nil
}
