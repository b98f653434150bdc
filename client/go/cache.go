package dtkv

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"sync"
)

// values is a copy of the watched values, by full key.
type values map[string][]byte

func (v values) apply(events []Event) {
	for _, event := range events {
		switch event.Kind {
		case EventResync:
			clear(v)
			for _, node := range event.Nodes {
				if !node.Dir && !node.Lock {
					v[node.Key] = node.Value
				}
			}
		case EventPut:
			if !event.Lock {
				v[event.Key] = event.Value
			}
		case EventRemove, EventExpire:
			delete(v, event.Key)
		}
	}
}

// Cache is a copy of all values below a directory, which a watch keeps current. It lags behind writes, also those of
// this client, and keeps its last state during an outage.
type Cache struct {
	ctx     context.Context
	end     context.CancelCauseFunc
	watcher *watcher

	mu      sync.RWMutex
	values  values
	changed chan struct{} // Closed and replaced by each change.
}

// Cache loads a directory, which need not exist. The context limits only the loading.
func (s *Store) Cache(ctx context.Context, key string) (*Cache, error) {
	w := s.watcher(key)
	state, err := w.list(ctx)
	if err != nil {
		return nil, err
	}
	c := &Cache{watcher: w, values: values{}, changed: make(chan struct{})}
	c.ctx, c.end = context.WithCancelCause(s.client.life)
	c.apply(state)
	err = s.client.spawn(op{"cache", key}, func() {
		if c.end(w.run(c.ctx, c.apply)); !errors.Is(c.Err(), ErrClosed) {
			s.client.config.Logger.Warn("dtkv: a cache is no longer updated", "error", c.Err())
		}
	})
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Follow yields a cache of a directory, at once and after changes. It ends like [Store.Watch], and closes the cache.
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

func (c *Cache) apply(events []Event) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.values.apply(events)
	close(c.changed)
	c.changed = make(chan struct{})
	return true
}

// Get returns a copy of the value of a full key, or nil if there is none. An empty value is not nil.
func (c *Cache) Get(key string) []byte {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return bytes.Clone(c.values[key])
}

// All yields the keys in order, with copies of the values that they had when the loop began.
func (c *Cache) All() iter.Seq2[string, []byte] {
	return func(yield func(string, []byte) bool) {
		c.mu.RLock()
		all := maps.Clone(c.values)
		c.mu.RUnlock()
		for _, key := range slices.Sorted(maps.Keys(all)) {
			if !yield(key, bytes.Clone(all[key])) {
				return
			}
		}
	}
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

// Err returns nil until the cache stops following the store for good, and then the reason.
func (c *Cache) Err() error { return context.Cause(c.ctx) }

// Close stops the updates. The last state stays readable.
func (c *Cache) Close() error {
	c.end(ErrClosed)
	return nil
}
