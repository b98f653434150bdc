package dtkv

import (
	"fmt"
	"strings"
	"testing"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

func TestWatchNeverGoesBehindItsListing(t *testing.T) {
	s, list, watch, key := newScript(t), &pb.ListRequest{}, &pb.WatchEventsRequest{}, []byte("a.b")
	watched := background(func() (seen string, err error) {
		for event, err := range s.WithConsistency(Stale).Watch(t.Context(), "a") {
			if err != nil {
				return seen, err
			}
			seen += fmt.Sprintf("%s %d, ", event.Kind, event.Index)
		}
		return seen, nil
	})
	put := func(index uint64) *pb.WatchedEvent {
		return &pb.WatchedEvent{Kind: pb.EventKind_EVENT_PUT, Key: key, Index: index}
	}
	s.expect("List", list).answer(&pb.ListResponse{Index: 10, Continuation: []byte("more")})
	s.expect("List", list).answer(&pb.ListResponse{Index: 12, Nodes: []*pb.Node{{Key: key, UpdateIndex: 12}}})
	equal(t, list.Consistency, pb.Consistency_LINEARIZABLE)
	events := []*pb.WatchedEvent{put(11), put(12), put(13)}
	s.expect("WatchEvents", watch).answer(&pb.WatchEventsResponse{Events: events, Cursor: &pb.WatchCursor{Index: 14}})
	equal(t, watch.Cursor.Index, 11)
	s.expect("WatchEvents", watch).answer(&pb.WatchEventsResponse{End: &pb.WatchEnd{Code: pb.Code_COMPACTED}})
	equal(t, watch.Cursor.Index, 14)
	s.expect("List", list).answer(&pb.ListResponse{Code: pb.Code_NOT_FOUND, Index: 20})
	s.expect("WatchEvents", watch).fail(pb.Failure_FORBIDDEN, false)
	seen, err := watched()
	is(t, err, ErrForbidden)
	equal(t, seen, "RESYNC 10, PUT 13, RESYNC 20, ")
}

func TestResponseThatTakesLongerThanASilentStreamMayArrives(t *testing.T) {
	s, cursor := newScript(t), cursorOf([4]uint64{0, 0, 11, 0})
	load := background(func() (*Cache, error) { return s.Cache(t.Context(), "a") })
	s.expect("List", &pb.ListRequest{}).answer(&pb.ListResponse{WatchCursor: cursor})
	cache, err := load()
	is(t, err, nil)
	changed := cache.changed
	// At first, a stream with this progress interval may be silent for a second.
	for range doublingsMax + 1 {
		watch := s.expect("WatchKeyspace", &pb.WatchKeyspaceRequest{})
		is(t, watch.SendMsg(&pb.WatchKeyspaceResponse{Cursor: cursor, ProgressIntervalMs: 1}), nil)
		select {
		case <-watch.Context().Done():
			continue
		case <-time.After(1500 * time.Millisecond):
		}
		watch.answer(&pb.WatchKeyspaceResponse{Events: move, Cursor: cursor})
		select {
		case <-changed:
			return
		case <-time.After(time.Second):
		}
	}
	t.Fatal("no stream has waited for the response")
}

func TestEachEventHasTheCursorAfterIt(t *testing.T) {
	before, err := Cursor("7.2.0").position()
	is(t, err, nil)
	events := []Event{{Index: 7}, {Index: 9}, {Index: 9}, {Index: 10}}
	setCursors(events, before, position{events: &pb.WatchCursor{Index: 12, Generation: 1 << 63}})
	cursors := fmt.Sprint(convert(events, func(e Event) Cursor { return e.Cursor }))
	equal(t, strings.ReplaceAll(cursors, "9223372036854775808", "G"), "[7.3.G 9.1.G 9.2.G 12.0.G]")

	setCursors(events, position{keyspace: []byte{1}}, position{keyspace: []byte{0xab}})
	equal(t, fmt.Sprint(convert(events, func(e Event) Cursor { return e.Cursor })), "[k01 k01 k01 kab]")
}

func TestDamagedCursorIsRefused(t *testing.T) {
	for _, cursor := range []Cursor{"7", "7.1", "7.1.1.1", "-7.1.1", "7.4294967296.1", "k", "k0", "kzz"} {
		if _, err := cursor.position(); err == nil {
			t.Errorf("%q was accepted", cursor)
		}
	}
}
