package dtkv

import (
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// firstRound finds out when all shards have answered on a stream above the partitions. The first response comes from
// none of them, and a progress mark follows once each has answered. Events say nothing: one shard may send many
// responses first, and a cursor from before a split does not even name all shards.
type firstRound struct {
	isOver bool
	shards int
	// Busy nodes up to 0.24.0 may never send the mark. And a later split must not make a health check fail.
	deadline time.Time
}

// observe takes the next response.
func (r *firstRound) observe(response *pb.WatchKeyspaceResponse, now time.Time) {
	shards := len(position{keyspace: response.Cursor}.shards())
	switch {
	case r.deadline.IsZero():
		r.deadline = now.Add(time.Duration(response.ProgressIntervalMs) * time.Millisecond)
	case !now.Before(r.deadline):
		r.isOver = true
	case shards != r.shards:
		// A node may send the mark for a shard before it reports that the shard has split.
		r.isOver = false
	case len(response.Events) == 0:
		r.isOver = true
	}
	r.shards = shards
}
