package dtkv

import (
	"context"
	"errors"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

var errNoCursor = errors.New("the listing has no cursor")

// catchUp is the state of a cache from an interruption until it is current again. A resumed stream does not say where
// its backlog ends, so a linearizable read gives a goal, and the cache is behind until it has applied that much.
type catchUp struct {
	cause    error
	stopRead context.CancelFunc // Nil until the stream runs again.
	goal     []progress         // Nil until the read has succeeded.
}

// interrupt discards the goal, which lacks the writes of this interruption. The caller holds the mutex.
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

// advanceCatchUp runs while the stream has all shards. The caller holds the mutex.
func (c *Cache) advanceCatchUp() {
	switch current := c.catchUp; {
	case current == nil:
	case current.stopRead == nil:
		ctx, stop := context.WithCancel(c.ctx)
		current.stopRead = stop
		go c.provideGoal(ctx, current, c.reached.isAbove())
	case current.goal != nil && hasReached(c.copy.applied(c.reached), current.goal):
		c.endCatchUp()
	}
}

// provideGoal has a goroutine of its own, so that a read that fails or hangs holds up no events.
func (c *Cache) provideGoal(ctx context.Context, own *catchUp, isAbove bool) {
	for failures := 0; ; failures++ {
		goal, err := c.watcher.readGoal(ctx, isAbove)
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
func (w *watcher) readGoal(ctx context.Context, isAbove bool) ([]progress, error) {
	o, s := op{"cache", w.key}, w.store
	if isAbove {
		page, err := s.ListPage(ctx, w.key, KeysOnly, PageSize(1))
		if exceptGone(err) != nil {
			return nil, err
		}
		if !page.position().isAbove() {
			return nil, o.wrap(errNoCursor)
		}
		return page.position().shards(), nil
	}
	request := &pb.GetRequest{GroupId: s.group, Key: []byte(w.key), Consistency: s.consistency}
	response := &pb.GetResponse{}
	if err := s.read(ctx, o, pb.Kv_Get_FullMethodName, request, response); exceptGone(err) != nil {
		return nil, err
	}
	// An event reports the last change below the key at once, whereas later indexes come only with a progress mark.
	lastChange := response.Index
	if response.Node != nil {
		lastChange = response.Node.UpdateIndex
	}
	return []progress{{next: lastChange + 1}}, nil
}
