package dtkv

import (
	"context"
	"errors"
	"iter"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// A watch whose group is not found tries this many other connections before it takes the group for deleted.
const missesMax = 5

// EventKind says what an [Event] reports.
type EventKind string

// The kinds of events. Removing a directory causes an event for each node in it.
const (
	EventResync EventKind = "RESYNC" // Replace all that you know with the event's Nodes.
	EventPut    EventKind = "PUT"
	EventMkdir  EventKind = "MKDIR"
	EventRemove EventKind = "REMOVE"
	EventExpire EventKind = "EXPIRE"
)

// Event is a change, or the whole state.
type Event struct {
	Kind      EventKind
	Key       string
	Value     []byte // Nil unless the kind is [EventPut].
	Dir, Lock bool
	Index     uint64
	PrevIndex uint64 // The update index before the change; 0 if the node did not exist.
	Time      time.Time
	Nodes     []Node // For [EventResync]: everything below the watched directory, or the watched value.
}

// Watch yields the current state as an [EventResync], then every change at or below the key, which need not exist.
// The changes of one partition arrive in order. While a shard is stopped, it logs that and goes on with the others.
//
// It resumes after an outage of any length. If the nodes no longer have the missed changes, it yields the state
// again. The sequence ends with the context, or with an error if the client is closed or the store refuses the watch.
func (s *Store) Watch(ctx context.Context, key string) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		err := s.watcher(key).run(ctx, func(events []Event) bool {
			for _, event := range events {
				if !yield(event, nil) {
					return false
				}
			}
			return true
		})
		if err != nil && ctx.Err() == nil {
			yield(Event{}, err)
		}
	}
}

// watcher is the position of a watch. Without either cursor, it has to list.
type watcher struct {
	store          *Store
	key            string
	cursor         *pb.WatchCursor
	keyspaceCursor []byte
	// The indexes of listed nodes that may be newer than the cursor. Older events would take those back in time.
	ahead   map[string]uint64
	missing atomic.Value // []uint32
}

func (s *Store) watcher(key string) *watcher {
	return &watcher{store: s.WithConsistency(Linearizable), key: key}
}

// run returns nil when deliver returns false.
func (w *watcher) run(ctx context.Context, deliver func([]Event) bool) error {
	o, client := op{"watch", w.key}, w.store.client
	ctx, cancel := until(ctx, client.life)
	defer cancel()
	wanted, failures, misses := true, 0, 0
	for {
		var err error
		if w.cursor == nil && len(w.keyspaceCursor) == 0 {
			var state []Event
			if state, err = w.list(ctx); err == nil && !deliver(state) {
				return nil
			}
		}
		if err == nil {
			err = w.follow(ctx, o, func(events []*pb.WatchedEvent, end *pb.WatchEnd) bool {
				wanted = len(events) == 0 || deliver(w.convert(events))
				if end != nil {
					w.cursor, w.keyspaceCursor = nil, nil
					return false
				}
				failures, misses = 0, 0
				return wanted
			})
		}
		if hasListed := w.ahead != nil; hasListed && errors.Is(err, errGroupNotFound) && misses < missesMax {
			misses++
		} else if !wanted || err != nil && !isTransient(err) && !errors.Is(err, errInternal) {
			return err
		}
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

// list returns the state as one event, and moves to the moment of its first page.
func (w *watcher) list(ctx context.Context) ([]Event, error) {
	first, err := w.store.ListPage(ctx, w.key, Recursive)
	var later []Node
	if errors.Is(err, ErrNotDir) {
		var node Node
		if node, err = w.store.Get(ctx, w.key); err == nil && !node.Dir {
			later = append(later, node)
		}
	}
	for page := first; err == nil && len(page.Next) > 0; {
		page, err = w.store.ListPage(ctx, w.key, Recursive, page.Next)
		later = append(later, page.Nodes...)
	}
	// If the key has been removed or replaced meanwhile, the events will show it.
	if except(except(err, ErrNotFound), ErrNotDir) != nil {
		return nil, err
	}
	w.cursor, w.keyspaceCursor, w.ahead = &pb.WatchCursor{Index: first.index + 1}, first.watchCursor, map[string]uint64{}
	for _, node := range later {
		index := node.UpdateIndex
		if node.Dir {
			index = node.CreateIndex
		}
		if index > first.index {
			w.ahead[node.Key] = index
		}
	}
	return []Event{{Kind: EventResync, Key: w.key, Index: first.index, Nodes: append(first.Nodes, later...)}}, nil
}

// follow reads one stream, and advances the cursor.
func (w *watcher) follow(ctx context.Context, o op, handle func([]*pb.WatchedEvent, *pb.WatchEnd) bool) error {
	r, keys := w.store.route, [][]byte{[]byte(w.key)}
	if len(w.keyspaceCursor) > 0 {
		r.allowsMissing = true
		request := &pb.WatchKeyspaceRequest{Keys: keys, Cursor: w.keyspaceCursor}
		return stream(ctx, r, o, pb.Kv_WatchKeyspace_FullMethodName, request, func(response *pb.WatchKeyspaceResponse) bool {
			w.keyspaceCursor = response.Cursor
			w.noteMissing(response.MissingShards)
			return handle(response.Events, response.End)
		})
	}
	request := &pb.WatchEventsRequest{GroupId: r.group, Keys: keys, Cursor: w.cursor}
	return stream(ctx, r, o, pb.Kv_WatchEvents_FullMethodName, request, func(response *pb.WatchEventsResponse) bool {
		w.cursor = response.Cursor
		return handle(response.Events, response.End)
	})
}

func (w *watcher) noteMissing(shards []uint32) {
	if before, _ := w.missing.Swap(shards).([]uint32); len(shards) > 0 && !slices.Equal(before, shards) {
		w.store.client.config.Logger.Warn("dtkv: a watch goes on without some shards", "key", w.key, "shards", shards)
	}
}

func (w *watcher) convert(received []*pb.WatchedEvent) (events []Event) {
	for _, e := range received {
		event := Event{
			Kind: EventKind(strings.TrimPrefix(e.Kind.String(), "EVENT_")), Key: string(e.Key), Value: e.Value,
			Dir: e.Dir, Lock: e.Lock, Index: e.Index, PrevIndex: e.PrevIndex, Time: time.UnixMilli(int64(e.TimeMs)),
		}
		if event.Kind == EventPut && e.Value == nil {
			event.Value = []byte{}
		}
		if e.Index > w.ahead[event.Key] {
			delete(w.ahead, event.Key)
			events = append(events, event)
		}
	}
	return events
}
