package dtkv

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

const (
	batchItemsMax    = 1024
	batchBytesMax    = 4 << 20
	partitionsAtOnce = 32
	// A batch has at most batchBytesMax in flight, counted in this many permits. With more in flight, its requests
	// would slow each other until all time out.
	permitsMax = 64
)

// Item is a key with its value.
type Item struct {
	Key   string
	Value []byte
}

// ItemResult is the outcome for one item of a batch.
type ItemResult struct {
	Code  Code // Like SUCCESS, SUCCESS_OVERWRITE or NOT_FOUND. Empty if the item's request has failed as a whole.
	Index uint64
	Err   error
}

// BatchGet returns the node of each key, or nil if it is missing. A large batch is read in several steps.
func (s *Store) BatchGet(ctx context.Context, keys []string) ([]*Node, error) {
	nodes := make([]*Node, 0, len(keys))
	for rest := entriesOf(keys); len(rest) > 0; {
		request := &pb.BatchGetRequest{GroupId: s.group, Keys: keysOf(firstPart(rest)), Consistency: s.consistency}
		response := &pb.BatchGetResponse{}
		if err := s.call(ctx, op{name: "batch get"}, pb.Kv_BatchGetPage_FullMethodName, request, response, nil); err != nil {
			return nil, err
		}
		for i, item := range response.Items {
			if err := except(op{"batch get", rest[i].Key}.check(item.Code), ErrNotFound); err != nil {
				return nil, err
			}
			nodes = append(nodes, nodeOf(item.Node))
		}
		rest = rest[len(response.Items):]
	}
	return nodes, nil
}

// BatchPut writes any number of items. It splits them by size, and applies each item exactly once.
//
// There is no rollback, so it always returns a result for each item. It also returns an error if any item has
// failed, which matches [ErrDidNotHappen] only if no item was written.
func (s *Store) BatchPut(ctx context.Context, items []Item, options ...BatchPutOption) ([]ItemResult, error) {
	o := op{name: "batch put"}
	entries := make([]entry, len(items))
	for i, item := range items {
		entries[i] = entry{item, i}
	}
	return s.batch(ctx, o, entries, func(part []entry, response writeAnswer) error {
		request := &pb.BatchPutRequest{GroupId: s.group, Guard: s.guard, AllowEmpty: s.allowEmpty}
		with(request, options, BatchPutOption.batchPut)
		for _, e := range part {
			request.Items = append(request.Items, &pb.KeyValue{Key: []byte(e.Key), Value: e.Value})
		}
		return s.write(ctx, o, pb.Kv_BatchPut_FullMethodName, request, &request.Session, response)
	})
}

// BatchRemove removes values and empty directories in the way of [Store.BatchPut]. A missing key is no failure.
func (s *Store) BatchRemove(ctx context.Context, keys []string) ([]ItemResult, error) {
	o := op{name: "batch remove"}
	return s.batch(ctx, o, entriesOf(keys), func(part []entry, response writeAnswer) error {
		request := &pb.BatchRemoveRequest{GroupId: s.group, Guard: s.guard, Keys: keysOf(part)}
		return s.write(ctx, o, pb.Kv_BatchRemove_FullMethodName, request, &request.Session, response)
	})
}

// entry is an item with its position in the caller's batch.
type entry struct {
	Item
	position int
}

// sender writes one part of a batch.
type sender func([]entry, writeAnswer) error

// batch sends the entries in as many requests as needed, and keeps their order within each partition.
func (s *Store) batch(ctx context.Context, o op, entries []entry, send sender) ([]ItemResult, error) {
	depth, err := s.depth(ctx, o, entries)
	lanes := byPartition(entries, depth)
	if s.guard != nil && len(lanes) > 1 {
		err = o.error(ErrCrossPartition, "a guarded batch must stay within the partition of its lock")
	}
	results := slices.Repeat([]ItemResult{{Err: err}}, len(entries))
	if err != nil {
		return results, err
	}
	// A key above the partitions needs a part of its own, which may be refused as a whole.
	isAbovePartitions := func(e entry) bool { return strings.Count(e.Key, ".")+1 < depth }
	if len(lanes) > 1 && !slices.ContainsFunc(entries, isAbovePartitions) {
		err = writeLanes(o, [][]entry{entries}, send, results)
		if !errors.Is(err, ErrCrossPartition) || !errors.Is(err, ErrDidNotHappen) {
			return results, summarize(results, err)
		}
		// Nodes up to 0.24.0 take one partition at a time.
		isAnswered := func(e entry) bool { return results[e.position].Code != "" }
		lanes = byPartition(slices.DeleteFunc(entries, isAnswered), depth)
	}
	return results, summarize(results, writeLanes(o, lanes, send, results))
}

// writeLanes writes the lanes concurrently. A lane is a list of entries that is sent in order, one part (request) at a
// time. No part is started after one has failed.
func writeLanes(o op, lanes [][]entry, send sender, results []ItemResult) error {
	fail := func(part []entry, err error) {
		for _, e := range part {
			results[e.position].Err = err
		}
	}
	var workers sync.WaitGroup
	var failure atomic.Pointer[error]
	slots := make(chan struct{}, partitionsAtOnce)
	skipped := o.error("", "not sent, because another part has failed")
	inFlight := newByteSemaphore()
	for _, rest := range lanes {
		slots <- struct{}{}
		workers.Go(func() {
			defer func() { <-slots }()
			for len(rest) > 0 {
				part, response := firstPart(rest), &pb.BatchWriteResponse{}
				release := inFlight.take(part)
				if failure.Load() != nil {
					release()
					break
				}
				rest = rest[len(part):]
				err := send(part, response)
				if errors.Is(err, Code("ABOVE_PARTITION")) {
					// Like any other wrong key, this one must not stop the rest.
					response.Codes = slices.Repeat([]pb.Code{pb.Code_ABOVE_PARTITION}, len(part))
				} else if err != nil {
					failure.CompareAndSwap(nil, &err)
					fail(part, err)
					release()
					break
				}
				release()
				for i, code := range response.Codes {
					err := except(op{o.name, part[i].Key}.check(code), ErrNotFound)
					index := response.Index
					if i < len(response.Indexes) {
						index = response.Indexes[i]
					}
					results[part[i].position] = ItemResult{Code(code.String()), index, err}
				}
			}
			fail(rest, skipped)
		})
	}
	workers.Wait()
	if first := failure.Load(); first != nil {
		return *first
	}
	return nil
}

// byteSemaphore is a weighted semaphore that limits the bytes that one batch has in flight.
type byteSemaphore struct {
	acquiring sync.Mutex // Serializes acquisitions. Otherwise several parts could each hold too few permits, and deadlock.
	taken     chan struct{}
}

func newByteSemaphore() *byteSemaphore { return &byteSemaphore{taken: make(chan struct{}, permitsMax)} }

// take waits for the permits of a part, and returns the function that releases them.
func (r *byteSemaphore) take(part []entry) (release func()) {
	bytes := 0
	for _, e := range part {
		bytes += len(e.Key) + len(e.Value)
	}
	count := min(bytes/(batchBytesMax/permitsMax)+1, permitsMax)
	r.acquiring.Lock()
	defer r.acquiring.Unlock()
	for range count {
		r.taken <- struct{}{}
	}
	return func() {
		for range count {
			<-r.taken
		}
	}
}

// summarize returns the error of a whole batch: that of the request that stopped the batch, or else that of the first
// failed item.
func summarize(results []ItemResult, first error) error {
	failed, touched := 0, false
	for _, r := range results {
		touched = touched || !errors.Is(r.Err, ErrDidNotHappen)
		if r.Err != nil {
			failed, first = failed+1, cmp.Or(first, r.Err)
		}
	}
	e, ok := errors.AsType[*Error](first)
	if !ok {
		return first
	}
	summary := *e
	summary.Op = fmt.Sprintf("%d of %d items failed, see their results: %s", failed, len(results), e.Op)
	summary.Unknown = touched
	return &summary
}

// depth fetches the keyspace's partition depth. It is not cached, because a keyspace can be created again with another
// depth.
func (s *Store) depth(ctx context.Context, o op, entries []entry) (int, error) {
	if !s.named || len(entries) <= 1 {
		return 0, nil
	}
	keyspace := &pb.Keyspace{}
	err := s.call(ctx, o, pb.Admin_GetKeyspace_FullMethodName, &pb.GetKeyspaceRequest{Name: s.keyspace}, keyspace, nil)
	return int(keyspace.PartitionDepth), err
}

func byPartition(entries []entry, depth int) [][]entry {
	partitions := map[string][]entry{}
	for _, e := range entries {
		names := strings.SplitN(e.Key, ".", depth+1)
		name := strings.Join(names[:min(depth, len(names))], ".")
		partitions[name] = append(partitions[name], e)
	}
	return slices.Collect(maps.Values(partitions))
}

// firstPart returns as many entries as one request takes, and at least one.
func firstPart(entries []entry) []entry {
	bytes := 0
	for i, e := range entries {
		if bytes += len(e.Key) + len(e.Value); i == batchItemsMax || i > 0 && bytes > batchBytesMax {
			return entries[:i]
		}
	}
	return entries
}

func entriesOf(keys []string) (entries []entry) {
	for i, key := range keys {
		entries = append(entries, entry{Item{Key: key}, i})
	}
	return entries
}

func keysOf(entries []entry) (keys [][]byte) {
	for _, e := range entries {
		keys = append(keys, []byte(e.Key))
	}
	return keys
}
