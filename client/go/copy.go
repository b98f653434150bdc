package dtkv

// values is a copy of the watched values, by full key.
type values map[string][]byte

func (v values) add(nodes []Node) {
	for _, node := range nodes {
		if !node.Dir && !node.Lock {
			v[node.Key] = node.Value
		}
	}
}

func (v values) apply(events []Event) {
	for _, event := range events {
		switch event.Kind {
		case EventResync:
			clear(v)
			v.add(event.Nodes)
		case EventPut:
			if !event.Lock {
				v[event.Key] = event.Value
			}
		case EventRemove, EventExpire:
			delete(v, event.Key)
		}
	}
}

// wholeCopy is a copy that never shows a part of a write.
type wholeCopy struct {
	shown  values
	staged values             // A listing that is not yet a consistent snapshot, or nil.
	goal   []progress         // The progress at which the events have made the staged listing a snapshot.
	held   map[uint32][]Event // By shard: the events of a write whose last event has not arrived.
}

// apply takes an update and the position after it. It reports whether the shown values may have changed.
func (c *wholeCopy) apply(u update, reached position) bool {
	if u.listing != nil {
		c.staged, c.goal, c.held = values{}, u.listing.goal, map[uint32][]Event{}
		c.staged.add(u.listing.nodes)
	}
	events := c.wholeWrites(u)
	if c.staged == nil {
		c.shown.apply(events)
		return len(events) > 0
	}
	c.staged.apply(events)
	if !hasReached(c.applied(reached), c.goal) {
		return false
	}
	c.shown, c.staged = c.staged, nil
	return true
}

// applied returns each shard's progress without the events that are held back. Waiting until none are held would not
// work: under load, some shard may always have an incomplete write.
func (c *wholeCopy) applied(reached position) []progress {
	shards := reached.shards()
	for i, own := range shards {
		if held := c.held[uint32(own.shard)]; len(held) > 0 {
			shards[i].next = held[0].Index
		}
	}
	return shards
}

// wholeWrites returns the events of the writes that an update completes, and holds the others back.
func (c *wholeCopy) wholeWrites(u update) []Event {
	events := append(c.held[u.shard], u.events...)
	end := len(events)
	for end > 0 && events[end-1].More {
		end--
	}
	delete(c.held, u.shard)
	if end < len(events) {
		c.held[u.shard] = events[end:]
	}
	return events[:end]
}
