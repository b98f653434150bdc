package dtkv

import (
	"testing"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

func parentAt(index uint64) []byte { return cursorOf([4]uint64{0, 0, index, 0}) }

func halvesAt(first, second uint64) []byte {
	return cursorOf([4]uint64{0, 1, first, 0}, [4]uint64{1, 1, second, 0})
}

// resumed is a cache whose stream has just been opened again.
type resumed struct {
	*script
	cache  *Cache
	stream incoming
}

func loadCache(t *testing.T, listing *pb.ListResponse) *resumed {
	s := newScript(t)
	load := background(func() (*Cache, error) { return s.Cache(t.Context(), "a") })
	s.expect("List", &pb.ListRequest{}).answer(listing)
	cache, err := load()
	is(t, err, nil)
	return &resumed{script: s, cache: cache}
}

// resumeAbovePartitions also sends the first response.
func resumeAbovePartitions(t *testing.T, cursor []byte) *resumed {
	r := loadCache(t, &pb.ListResponse{WatchCursor: cursor})
	r.stream = r.expect("WatchKeyspace", &pb.WatchKeyspaceRequest{})
	r.breakStream(cursor)
	return r
}

func (r *resumed) breakStream(cursor []byte) {
	r.stream.fail(pb.Failure_GROUP_NOT_READY, false)
	r.stream = r.expect("WatchKeyspace", &pb.WatchKeyspaceRequest{})
	r.send(cursor)
}

func (r *resumed) send(cursor []byte, missing ...uint32) {
	is(r.t, r.stream.SendMsg(&pb.WatchKeyspaceResponse{Cursor: cursor, MissingShards: missing, ProgressIntervalMs: 600_000}), nil)
}

func (r *resumed) expectGoalRead() incoming {
	request := &pb.ListRequest{}
	call := r.expect("List", request)
	equal(r.t, request.Limit, 1)
	return call
}

// isBehindAfter sends a response with a whole write, and waits until the cache has it.
func (r *resumed) isBehindAfter(response any) bool {
	r.cache.mu.RLock()
	changed := r.cache.changed
	r.cache.mu.RUnlock()
	is(r.t, r.stream.SendMsg(response), nil)
	<-changed
	time.Sleep(20 * time.Millisecond) // The goal arrives on another stream.
	return r.cache.Behind() != nil
}

func (r *resumed) isBehindAt(cursor []byte, missing ...uint32) bool {
	return r.isBehindAfter(&pb.WatchKeyspaceResponse{Events: move, Cursor: cursor, MissingShards: missing, ProgressIntervalMs: 600_000})
}

func (r *resumed) awaitCurrent() { eventually(r.t, func() bool { return r.cache.Behind() == nil }) }

func TestResumedCacheIsBehindUntilEachShardHasSentItsBacklog(t *testing.T) {
	r := resumeAbovePartitions(t, halvesAt(11, 11))
	r.expectGoalRead().answer(&pb.ListResponse{WatchCursor: halvesAt(30, 90)})
	equal(t, r.isBehindAt(halvesAt(30, 11)), true)
	r.send(halvesAt(30, 12))
	equal(t, r.isBehindAt(halvesAt(99, 89)), true)
	r.send(halvesAt(99, 90))
	r.awaitCurrent()
	r.expectNone()
}

func TestCacheThatResumesBeforeASplitIsBehindUntilBothHalvesHaveCaughtUp(t *testing.T) {
	r := resumeAbovePartitions(t, parentAt(11))
	r.expectGoalRead().answer(&pb.ListResponse{WatchCursor: halvesAt(30, 90)})
	r.send(parentAt(15))
	equal(t, r.isBehindAt(parentAt(21)), true)
	r.send(halvesAt(21, 21))
	equal(t, r.isBehindAt(halvesAt(30, 21)), true)
	r.send(halvesAt(30, 90))
	r.awaitCurrent()
}

func TestLaterSplitLeavesACacheCurrent(t *testing.T) {
	r := resumeAbovePartitions(t, parentAt(11))
	r.expectGoalRead().answer(&pb.ListResponse{WatchCursor: parentAt(11)})
	r.awaitCurrent()
	equal(t, r.isBehindAt(halvesAt(21, 21)), false)
	r.expectNone()
}

func TestFailedGoalReadIsRetriedAndHoldsUpNoEvents(t *testing.T) {
	r := resumeAbovePartitions(t, parentAt(11))
	r.expectGoalRead().fail(pb.Failure_FORBIDDEN, false)
	retry := r.expectGoalRead()
	equal(t, r.isBehindAt(parentAt(12)), true)
	is(t, r.cache.Behind(), ErrForbidden)
	retry.answer(&pb.ListResponse{WatchCursor: parentAt(12)})
	r.awaitCurrent()
}

func TestEachInterruptionNeedsANewGoal(t *testing.T) {
	r := resumeAbovePartitions(t, halvesAt(11, 11))
	r.expectGoalRead().answer(&pb.ListResponse{WatchCursor: halvesAt(12, 12)})
	equal(t, r.isBehindAt(halvesAt(12, 11)), true)
	r.breakStream(halvesAt(12, 12))
	r.expectGoalRead().answer(&pb.ListResponse{WatchCursor: halvesAt(13, 13)})
	equal(t, r.isBehindAt(halvesAt(13, 12)), true)

	equal(t, r.isBehindAt(halvesAt(14, 12), 1), true)
	r.expectNone()
	equal(t, r.isBehindAt(halvesAt(14, 13)), true)
	r.expectGoalRead().answer(&pb.ListResponse{WatchCursor: halvesAt(14, 13)})
	r.awaitCurrent()
}

func TestResumedCacheWithinAPartitionIsBehindUntilTheLastChangeOfItsKey(t *testing.T) {
	for name, goal := range map[string]*pb.GetResponse{
		"present": {Index: 99, Node: &pb.Node{UpdateIndex: 20}},
		"missing": {Index: 20, Code: pb.Code_NOT_FOUND},
	} {
		t.Run(name, func(t *testing.T) {
			at := func(index uint64) *pb.WatchEventsResponse {
				return &pb.WatchEventsResponse{Events: move, Cursor: &pb.WatchCursor{Index: index}, ProgressIntervalMs: 600_000}
			}
			r := loadCache(t, &pb.ListResponse{Index: 10})
			r.expect("WatchEvents", &pb.WatchEventsRequest{}).fail(pb.Failure_GROUP_NOT_READY, false)
			r.stream = r.expect("WatchEvents", &pb.WatchEventsRequest{})
			equal(t, r.isBehindAfter(at(12)), true)
			r.expect("Get", &pb.GetRequest{}).answer(goal)
			equal(t, r.isBehindAfter(at(20)), true)
			r.isBehindAfter(at(21))
			r.awaitCurrent()
		})
	}
}
