package dtkv

import (
	"fmt"
	"testing"

	"google.golang.org/protobuf/encoding/protowire"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// cursorOf returns the cursor of a node for shards with their number, level, index and skip.
func cursorOf(shards ...[4]uint64) (cursor []byte) {
	for _, shard := range shards {
		encoded := protowire.AppendFixed64(protowire.AppendTag(nil, 3, protowire.Fixed64Type), 99)
		for i, field := range []protowire.Number{1, 2, 4, 5} {
			encoded = protowire.AppendVarint(protowire.AppendTag(encoded, field, protowire.VarintType), shard[i])
		}
		cursor = protowire.AppendBytes(protowire.AppendTag(cursor, 1, protowire.BytesType), encoded)
	}
	return cursor
}

func TestCopyHoldsBackTheUnfinishedWriteOfEachShard(t *testing.T) {
	var c wholeCopy
	c.apply(update{listing: &listing{}}, position{})
	put := func(key string, more bool) Event { return Event{Kind: EventPut, Key: key, More: more} }
	for _, step := range []struct {
		update update
		shown  string
	}{
		{update{events: []Event{put("a", false), put("b", true)}}, "map[a:[]]"},
		{update{events: []Event{put("x", false)}, shard: 1}, "map[a:[] x:[]]"},
		{update{}, "map[a:[] x:[]]"},
		{update{events: []Event{{Kind: EventMkdir, Key: "c"}, put("d", true)}}, "map[a:[] b:[] x:[]]"},
		{update{listing: &listing{}}, "map[]"},
		{update{events: []Event{put("e", false)}}, "map[e:[]]"},
	} {
		c.apply(step.update, position{})
		equal(t, fmt.Sprint(c.shown), step.shown)
	}
}

func TestListingIsShownWhileALaterWriteIsUnfinished(t *testing.T) {
	var c wholeCopy
	at := func(index uint64) position { return position{events: &pb.WatchCursor{Index: index, Skip: 1}} }
	c.apply(update{listing: &listing{goal: []progress{{next: 12}}}}, position{})
	equal(t, c.apply(update{events: []Event{{Kind: EventPut, Key: "a", Index: 11, More: true}}}, at(11)), false)
	events := []Event{{Kind: EventPut, Key: "b", Index: 11}, {Kind: EventPut, Key: "c", Index: 12, More: true}}
	equal(t, c.apply(update{events: events}, at(12)), true)
	equal(t, fmt.Sprint(c.shown), "map[a:[] b:[]]")
}

func TestGoalIsReachedInEveryShardAlsoAcrossSplits(t *testing.T) {
	goal := position{keyspace: cursorOf([4]uint64{0, 1, 300, 0}, [4]uint64{1, 2, 20, 0}, [4]uint64{3, 2, 30, 0})}.shards()
	for _, c := range []struct {
		shards  [][4]uint64
		reached bool
	}{
		{[][4]uint64{{0, 1, 300, 0}, {1, 2, 20, 0}, {3, 2, 29, 1}}, true},
		{[][4]uint64{{0, 1, 299, 0}, {1, 2, 20, 0}, {3, 2, 30, 0}}, false},
		{[][4]uint64{{0, 1, 300, 0}, {1, 1, 20, 0}}, false},
		{[][4]uint64{{0, 2, 300, 0}, {2, 2, 299, 0}, {1, 2, 20, 0}, {3, 2, 30, 0}}, false},
	} {
		equal(t, hasReached(position{keyspace: cursorOf(c.shards...)}.shards(), goal), c.reached)
	}
}

// moveDuringListing answers a listing between whose pages a.a has moved to a.z, at index 11.
func (s *script) moveDuringListing(watchCursor []byte) {
	node := func(key string) []*pb.Node { return []*pb.Node{{Key: []byte(key), Value: []byte("1")}} }
	first := &pb.ListResponse{Index: 10, Nodes: node("a.a"), Continuation: []byte("more"), WatchCursor: watchCursor}
	s.expect("List", &pb.ListRequest{}).answer(first)
	s.expect("List", &pb.ListRequest{}).answer(&pb.ListResponse{Index: 11, Nodes: node("a.z")})
}

var move = []*pb.WatchedEvent{
	{Kind: pb.EventKind_EVENT_REMOVE, Key: []byte("a.a"), Index: 11, More: true},
	{Kind: pb.EventKind_EVENT_PUT, Key: []byte("a.z"), Value: []byte("1"), Index: 11},
}

func TestFirstLoadAboveThePartitionsWaitsUntilItsListingIsASnapshot(t *testing.T) {
	s := newScript(t)
	load := background(func() (string, error) {
		cache, err := s.Cache(t.Context(), "a")
		if err != nil {
			return "", err
		}
		return fmt.Sprintf("%s %v", cache.Snapshot(), cache.Behind()), nil
	})
	s.moveDuringListing(cursorOf([4]uint64{0, 0, 11, 0}))
	s.expect("List", &pb.ListRequest{}).answer(&pb.ListResponse{WatchCursor: cursorOf([4]uint64{0, 0, 12, 0})})
	watch := s.expect("WatchKeyspace", &pb.WatchKeyspaceRequest{})
	is(t, watch.SendMsg(&pb.WatchKeyspaceResponse{Cursor: cursorOf([4]uint64{0, 0, 11, 0}), ProgressIntervalMs: 60_000}), nil)
	s.expectNone()
	is(t, watch.SendMsg(&pb.WatchKeyspaceResponse{Events: move, Cursor: cursorOf([4]uint64{0, 0, 11, 2})}), nil)
	shown, err := load()
	is(t, err, nil)
	equal(t, shown, "map[a.z:1] <nil>")
}

func TestRefusedCacheKeepsItsStateUntilItsNewListingIsASnapshot(t *testing.T) {
	s, watch := newScript(t), &pb.WatchEventsRequest{}
	load := background(func() (*Cache, error) { return s.Cache(t.Context(), "a") })
	s.expect("List", &pb.ListRequest{}).answer(&pb.ListResponse{Nodes: []*pb.Node{{Key: []byte("a.old"), Value: []byte("0")}}})
	cache, err := load()
	is(t, err, nil)
	s.expect("WatchEvents", watch).fail(pb.Failure_FORBIDDEN, false)
	s.moveDuringListing(nil)
	s.expect("WatchEvents", watch).answer(&pb.WatchEventsResponse{Events: move[:1], Cursor: &pb.WatchCursor{Index: 11, Skip: 1}})
	resumed := s.expect("WatchEvents", watch)
	equal(t, watch.Cursor.Skip, 1)
	equal(t, fmt.Sprintf("%s", cache.Snapshot()), "map[a.old:0]")
	equal(t, cache.Behind() != nil && cache.Err() == nil, true)

	changed := cache.changed
	is(t, resumed.SendMsg(&pb.WatchEventsResponse{Events: move[1:], Cursor: &pb.WatchCursor{Index: 12}, ProgressIntervalMs: 60_000}), nil)
	<-changed
	equal(t, fmt.Sprintf("%s", cache.Snapshot()), "map[a.z:1]")
	s.expect("Get", &pb.GetRequest{}).answer(&pb.GetResponse{Index: 11, Code: pb.Code_NOT_FOUND})
	eventually(t, func() bool { return cache.Behind() == nil })
}
