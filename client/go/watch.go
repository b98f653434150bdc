package dtkv

import (
	"context"
	"iter"
	"slices"
	"time"
)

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
	More      bool   // The same write has further events, unless the last [EventResync] has included them.
	Cursor    Cursor // Lets [Store.WatchFrom] continue after this event.
}

// Watch yields the current state as an [EventResync], then every change at or below the key, which need not exist.
// The changes of one partition arrive in order. While a shard is stopped, it logs that and goes on with the others.
//
// It resumes after an outage of any length. If the nodes no longer have the missed changes, it yields the state
// again. The sequence ends with the context, or with an error if the client is closed or the store refuses the watch.
func (s *Store) Watch(ctx context.Context, key string) iter.Seq2[Event, error] {
	return s.WatchFrom(ctx, key, "")
}

// WatchFrom is like [Store.Watch], but continues at the cursor of an earlier watch of the same key. It begins with the
// state only if the cursor is empty, or the nodes no longer have the changes since.
//
// It never skips a change. It may repeat a few if the key is above the partitions (it has fewer segments than the
// partition depth of the keyspace), or the cursor is that of a resync.
func (s *Store) WatchFrom(ctx context.Context, key string, cursor Cursor) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		from, err := cursor.position()
		if err != nil {
			yield(Event{}, op{"watch", key}.error(ErrInvalidArgument, err.Error()))
			return
		}
		err = s.watch(ctx, key, from, func(events []Event) bool {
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

// watch delivers listings and events as they arrive. It returns nil when deliver returns false.
func (s *Store) watch(ctx context.Context, key string, from position, deliver func([]Event) bool) error {
	w := s.watcher(key)
	w.position = from
	// The indexes of listed nodes that may be newer than the watch's position. Their older events are dropped, because
	// they would roll those nodes back.
	var ahead map[string]uint64
	isListed := func(event Event) bool {
		if event.Index <= ahead[event.Key] {
			return true
		}
		delete(ahead, event.Key)
		return false
	}
	return w.run(ctx, func(u update) bool {
		if u.listing != nil {
			ahead = u.listing.ahead()
			resync := Event{Kind: EventResync, Key: key, Index: u.listing.index, Nodes: u.listing.nodes}
			resync.Cursor = w.position.cursor()
			return deliver([]Event{resync})
		}
		setCursors(u.events, u.from, w.position)
		events := slices.DeleteFunc(u.events, isListed)
		return len(events) == 0 || deliver(events)
	})
}
