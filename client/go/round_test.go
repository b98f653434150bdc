package dtkv

import (
	"testing"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

var (
	beforeSplit = cursorOf([4]uint64{0, 0, 11, 0})
	afterSplit  = cursorOf([4]uint64{0, 1, 11, 0}, [4]uint64{1, 1, 11, 0})
)

// resumed is a cache whose stream above the partitions has just been opened again.
type resumed struct {
	t      *testing.T
	cache  *Cache
	stream incoming
}

// resumeCache also sends the first response.
func resumeCache(t *testing.T, cursor []byte) resumed {
	s := newScript(t)
	load := background(func() (*Cache, error) { return s.Cache(t.Context(), "a") })
	s.expect("List", &pb.ListRequest{}).answer(&pb.ListResponse{WatchCursor: cursor})
	cache, err := load()
	is(t, err, nil)
	s.expect("WatchKeyspace", &pb.WatchKeyspaceRequest{}).fail(pb.Failure_GROUP_NOT_READY, false)
	r := resumed{t, cache, s.expect("WatchKeyspace", &pb.WatchKeyspaceRequest{})}
	r.send(cursor)
	return r
}

func (r resumed) send(cursor []byte, events ...*pb.WatchedEvent) {
	is(r.t, r.stream.SendMsg(&pb.WatchKeyspaceResponse{Events: events, Cursor: cursor, ProgressIntervalMs: 60_000}), nil)
}

// isBehindAfterEvents sends events of shard 0, and waits until the cache has them.
func (r resumed) isBehindAfterEvents(cursor []byte) bool {
	r.cache.mu.RLock()
	changed := r.cache.changed
	r.cache.mu.RUnlock()
	r.send(cursor, move...)
	<-changed
	return r.cache.Behind() != nil
}

func (r resumed) isCurrentAfterMark(cursor []byte) {
	r.send(cursor)
	eventually(r.t, func() bool { return r.cache.Behind() == nil })
}

func TestResumedCacheIsBehindWhileOnlyOneShardAnswers(t *testing.T) {
	r := resumeCache(t, afterSplit)
	for range 3 {
		equal(t, r.isBehindAfterEvents(afterSplit), true)
	}
	r.isCurrentAfterMark(afterSplit)
}

func TestCacheThatResumesBeforeASplitIsBehindUntilBothHalvesHaveAnswered(t *testing.T) {
	r := resumeCache(t, beforeSplit)
	equal(t, r.isBehindAfterEvents(beforeSplit), true)
	r.send(afterSplit)
	equal(t, r.isBehindAfterEvents(afterSplit), true)
	r.isCurrentAfterMark(afterSplit)
}

func TestCacheIsBehindAgainIfTheSplitFollowsTheMark(t *testing.T) {
	r := resumeCache(t, beforeSplit)
	r.isCurrentAfterMark(beforeSplit)
	r.send(afterSplit)
	equal(t, r.isBehindAfterEvents(afterSplit), true)
	r.isCurrentAfterMark(afterSplit)
}

func TestFirstRoundEndsForGoodAfterAProgressInterval(t *testing.T) {
	var round firstRound
	began := time.Now()
	round.observe(&pb.WatchKeyspaceResponse{Cursor: beforeSplit, ProgressIntervalMs: 5_000}, began)
	round.observe(&pb.WatchKeyspaceResponse{Cursor: beforeSplit, Events: move}, began.Add(4*time.Second))
	equal(t, round.isOver, false)
	round.observe(&pb.WatchKeyspaceResponse{Cursor: beforeSplit, Events: move}, began.Add(5*time.Second))
	equal(t, round.isOver, true)
	round.observe(&pb.WatchKeyspaceResponse{Cursor: afterSplit}, began.Add(6*time.Second))
	equal(t, round.isOver, true)
}
