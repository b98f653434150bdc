package dtkv

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

const (
	pageBytes = 1 << 20
	// An upper bound of the bytes that a node counts for each entry of a page, besides its key and value.
	entryBytesMax = 512
)

var errReloading = errors.New("the state has to be read again")

// watcher implements list-then-watch for one key, and resumes after failures. It lists only when it has no position.
type watcher struct {
	store         *Store
	key           string
	position      position
	silentStreams silentStreams
	missing       atomic.Value // []uint32

	// Only caches set these.
	needsGoal   bool
	interrupted func(error)
}

// update is a listing, or else one response of a stream, which may have no events.
type update struct {
	listing *listing
	events  []Event
	shard   uint32
	from    position // Before the events.
}

// listing is the state of a key. It is no snapshot: its later pages may include changes that the first one lacks.
type listing struct {
	nodes []Node
	index uint64     // The index of the first page.
	goal  []progress // Once all events up to here are applied, the listing is a snapshot.
}

func (s *Store) watcher(key string) *watcher {
	return &watcher{store: s.WithConsistency(Linearizable), key: key, interrupted: func(error) {}}
}

// run delivers updates until deliver returns false, and then returns nil. It returns an error if the store refuses the
// watch or the context ends.
func (w *watcher) run(ctx context.Context, deliver func(update) bool) error {
	o, client := op{"watch", w.key}, w.store.client
	ctx, cancel := until(ctx, client.life)
	defer cancel()
	wanted, failures, misses := true, 0, 0
	for {
		var err error
		if w.position.isNone() {
			var state *listing
			if state, err = w.list(ctx); err == nil && !deliver(update{listing: state}) {
				return nil
			}
		}
		if err == nil {
			err = w.follow(ctx, o, func(u update, end *pb.WatchEnd) bool {
				if end != nil {
					wanted = len(u.events) == 0 || deliver(u)
					w.position = position{}
					return false
				}
				failures, misses, w.silentStreams = 0, 0, 0
				wanted = deliver(u)
				return wanted
			})
		}
		// A listing tries other nodes by itself if one does not know the group. For a stream, this loop has to.
		if !w.position.isNone() && errors.Is(err, errGroupNotFound) && misses < client.links.missesMax() {
			misses++
		} else if !wanted || err != nil && !isTransient(err) && !errors.Is(err, errInternal) {
			return err
		}
		if err == nil {
			err = o.wrap(errReloading)
		}
		w.interrupted(err)
		pause := backoff(failures)
		if e, ok := errors.AsType[*Error](err); ok {
			pause += e.retryAfter
		}
		if !sleep(ctx, pause) {
			return o.wrap(whyDone(ctx))
		}
		if failures++; failures%50 == 5 {
			client.config.Logger.Warn("dtkv: a watch is interrupted, still trying", "key", w.key, "error", err)
		}
	}
}

// list reads the state, and sets the position to the index of the first page.
func (w *watcher) list(ctx context.Context) (*listing, error) {
	first, err := w.store.ListPage(ctx, w.key, Recursive)
	state, last := &listing{nodes: first.Nodes, index: first.index}, first
	if errors.Is(err, ErrNotDir) {
		var node Node
		if node, err = w.store.Get(ctx, w.key); err == nil && !node.Dir {
			state.nodes, last.index = []Node{node}, max(first.index, node.UpdateIndex)
		}
	}
	for err == nil && len(last.Next) > 0 {
		last, err = w.store.ListPage(ctx, w.key, Recursive, last.Next)
		state.nodes = append(state.nodes, last.Nodes...)
	}
	if err = exceptGone(err); err != nil {
		return nil, err
	}
	if w.needsGoal && first.position().isAbovePartitions() && !isSingleScan(first) {
		// The goal needs a cursor from after the last page. Only first pages have one, so begin another listing.
		if last, err = w.store.ListPage(ctx, w.key, KeysOnly, PageSize(1)); exceptGone(err) != nil {
			return nil, err
		}
	}
	state.goal, w.position = last.position().shards(), first.position()
	return state, nil
}

// exceptGone ignores the errors for a key that is missing or is no directory. If the key has only just changed, the
// events will show that.
func exceptGone(err error) error { return except(except(err, ErrNotFound), ErrNotDir) }

// isSingleScan reports whether a page is a whole listing for which each shard was read once. A node reads a shard
// again if that has more than its share of the page.
func isSingleScan(page Page) bool {
	bytes := 0
	for _, node := range page.Nodes {
		bytes += len(node.Key) + len(node.Value) + entryBytesMax
	}
	shards := len(page.position().shards())
	return len(page.Next) == 0 && (shards == 1 || bytes*shards <= pageBytes)
}

// position returns where the changes after a page begin.
func (p Page) position() position {
	if len(p.watchCursor) > 0 {
		return position{keyspace: p.watchCursor}
	}
	return position{events: &pb.WatchCursor{Index: p.index + 1}}
}

// ahead returns the indexes of the nodes that may be newer than the first page.
func (l *listing) ahead() map[string]uint64 {
	indexes := map[string]uint64{}
	for _, node := range l.nodes {
		index := node.UpdateIndex
		if node.Dir {
			index = node.CreateIndex
		}
		if index > l.index {
			indexes[node.Key] = index
		}
	}
	return indexes
}

// follow reads one stream, and advances the position.
func (w *watcher) follow(ctx context.Context, o op, handle func(update, *pb.WatchEnd) bool) error {
	r, keys := w.store.route, [][]byte{[]byte(w.key)}
	if w.position.isAbovePartitions() {
		r.allowsMissing = true
		request := &pb.WatchKeyspaceRequest{Keys: keys, Cursor: w.position.keyspace}
		// This stream begins with an empty response. After a timeout, skip it: it does not show that the link can carry
		// large responses, and must not reset the timeout.
		skipsFirst := w.silentStreams > 0
		return stream(ctx, r, o, pb.Kv_WatchKeyspace_FullMethodName, request, &w.silentStreams, func(response *pb.WatchKeyspaceResponse) bool {
			isSkipped := skipsFirst && len(response.Events) == 0 && response.End == nil
			skipsFirst = false
			if isSkipped {
				return true
			}
			u := update{events: eventsOf(response.Events), shard: response.Shard, from: w.position}
			w.position = position{keyspace: response.Cursor}
			w.recordMissing(response.MissingShards)
			return handle(u, response.End)
		})
	}
	request := &pb.WatchEventsRequest{GroupId: r.group, Keys: keys, Cursor: w.position.events}
	return stream(ctx, r, o, pb.Kv_WatchEvents_FullMethodName, request, &w.silentStreams, func(response *pb.WatchEventsResponse) bool {
		u := update{events: eventsOf(response.Events), from: w.position}
		w.position = position{events: response.Cursor}
		w.recordMissing(nil)
		return handle(u, response.End)
	})
}

func (w *watcher) recordMissing(shards []uint32) {
	if before, _ := w.missing.Swap(shards).([]uint32); len(shards) > 0 && !slices.Equal(before, shards) {
		w.store.client.config.Logger.Warn("dtkv: a watch goes on without some shards", "key", w.key, "shards", shards)
	}
}

func eventsOf(received []*pb.WatchedEvent) []Event {
	events := make([]Event, len(received))
	for i, e := range received {
		events[i] = Event{
			Kind: EventKind(strings.TrimPrefix(e.Kind.String(), "EVENT_")), Key: string(e.Key), Value: e.Value,
			Dir: e.Dir, Lock: e.Lock, Index: e.Index, PrevIndex: e.PrevIndex, Time: time.UnixMilli(int64(e.TimeMs)),
			More: e.More,
		}
		if events[i].Kind == EventPut && e.Value == nil {
			events[i].Value = []byte{}
		}
	}
	return events
}
