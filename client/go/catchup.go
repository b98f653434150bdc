package dtkv

import (
	"context"
	"errors"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

var errNoCursor = errors.New("the listing has no cursor")

// catchUp is the state of a cache from an interruption until the cache is current again. A resumed stream does not say
// where its backlog ends. So a linearizable read fetches the store's indexes as a goal, and the cache is behind until
// it has applied all events up to them.
type catchUp struct {
	cause    error
	stopRead context.CancelFunc // Nil until the stream runs again.
	goal     []progress         // Nil until the read has succeeded.
}

// interrupt starts a new catch-up. An earlier goal is discarded, because it lacks the writes made during this
// interruption. The caller holds the mutex.
func (c *Cache) interrupt(cause error) {
	c.endCatchUp()
	c.catchUp = &catchUp{cause: cause}
}

func (c *Cache) endCatchUp() {
	if c.catchUp != nil && c.catchUp.stopRead != nil {
		c.catchUp.stopRead()
	}
	c.catchUp = nil
}

// advanceCatchUp starts reading the goal, or ends the catch-up if the goal is reached. Call it only while the stream
// has all shards, and with the mutex held.
func (c *Cache) advanceCatchUp() {
	switch current := c.catchUp; {
	case current == nil:
	case current.stopRead == nil:
		ctx, stop := context.WithCancel(c.ctx)
		current.stopRead = stop
		go c.provideGoal(ctx, current, c.reached.isAbovePartitions())
	case current.goal != nil && hasReached(c.copy.applied(c.reached), current.goal):
		c.endCatchUp()
	}
}

// provideGoal retries the read of the goal. It runs in its own goroutine, so that a failing or hanging read delays no
// events.
func (c *Cache) provideGoal(ctx context.Context, own *catchUp, isAbovePartitions bool) {
	for failures := 0; ; failures++ {
		goal, err := c.watcher.readGoal(ctx, isAbovePartitions)
		c.recordGoal(own, goal, err)
		if err == nil || !sleep(ctx, backoff(failures)) {
			return
		}
	}
}

func (c *Cache) recordGoal(own *catchUp, goal []progress, err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.catchUp != own:
	case err != nil:
		own.cause = err
	default:
		own.goal = goal
		c.advanceCatchUp()
	}
}

// readGoal returns the progress after every change of the key that was committed before this call.
func (w *watcher) readGoal(ctx context.Context, isAbovePartitions bool) ([]progress, error) {
	o, s := op{"cache", w.key}, w.store
	if isAbovePartitions {
		page, err := s.ListPage(ctx, w.key, KeysOnly, PageSize(1))
		if exceptGone(err) != nil {
			return nil, err
		}
		if !page.position().isAbovePartitions() {
			return nil, o.wrap(errNoCursor)
		}
		return page.position().shards(), nil
	}
	request := &pb.GetRequest{GroupId: s.group, Key: []byte(w.key), Consistency: s.consistency}
	response := &pb.GetResponse{}
	if err := s.read(ctx, o, pb.Kv_Get_FullMethodName, request, response); exceptGone(err) != nil {
		return nil, err
	}
	// Aim at the last change below the key, because an event reports that index at once. Later indexes arrive only with
	// the next progress report.
	lastChange := response.Index
	if response.Node != nil {
		lastChange = response.Node.UpdateIndex
	}
	return []progress{{next: lastChange + 1}}, nil
}
