package dtkv

import (
	"context"
	"errors"
	"iter"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// Store is a keyspace or a group: one tree of keys, like "app.db.url". Its calls fail with an [*Error].
type Store struct {
	route
	session     *session
	spares      chan *session // Sessions that own nothing, for the next locks and registrations.
	guard       *pb.Guard
	consistency pb.Consistency
	allowEmpty  bool
	reason      string
}

// Node is a value or a directory.
type Node struct {
	Key                      string
	Value                    []byte // Nil for a directory and with [KeysOnly]. An empty value is not nil.
	Dir, Temp, Lock          bool
	Children                 int
	CreateIndex, UpdateIndex uint64
	CreateTime, UpdateTime   time.Time
	TTL                      time.Duration // The time that a temporary node has left.
}

func nodeOf(n *pb.Node) *Node {
	if n == nil {
		return nil
	}
	return &Node{
		Key: string(n.Key), Value: n.Value, Dir: n.Dir, Temp: n.Temp, Lock: n.Lock, Children: int(n.ChildCount),
		CreateIndex: n.CreateIndex, CreateTime: time.UnixMilli(int64(n.CreateTimeMs)),
		UpdateIndex: n.UpdateIndex, UpdateTime: time.UnixMilli(int64(n.UpdateTimeMs)),
		TTL: time.Duration(n.GetTtlRemainingMs()) * time.Millisecond,
	}
}

// Consistency says how fresh reads must be.
type Consistency int32

// The levels of consistency.
const (
	Linearizable Consistency = iota // Sees every write that was acknowledged before. The default.
	Lease                           // Like Linearizable, if the clocks of the nodes run at nearly the same rate.
	Stale                           // Any replica answers, possibly with older data.
)

// WithConsistency returns the same store with another consistency for gets and listings.
func (s *Store) WithConsistency(c Consistency) *Store {
	view := *s
	view.consistency = pb.Consistency(c)
	return &view
}

// WithEmptyValues returns the same store, whose writes accept empty values.
func (s *Store) WithEmptyValues() *Store {
	view := *s
	view.allowEmpty = true
	return &view
}

// Guarded returns the same store, whose writes fail with [ErrFenced] unless the lock is still held with this token.
func (s *Store) Guarded(g Guard) *Store {
	view := *s
	view.guard = &pb.Guard{Lock: []byte(g.Lock), FencingToken: g.Token}
	return &view
}

func (s *Store) read(ctx context.Context, o op, method string, request proto.Message, response answer) error {
	if err := s.call(ctx, o, method, request, response, nil); err != nil {
		return err
	}
	return o.check(response.GetCode())
}

// Get returns a node, or the zero Node and [ErrNotFound].
func (s *Store) Get(ctx context.Context, key string) (Node, error) {
	request, response := &pb.GetRequest{GroupId: s.group, Key: []byte(key), Consistency: s.consistency}, &pb.GetResponse{}
	if err := s.read(ctx, op{"get", key}, pb.Kv_Get_FullMethodName, request, response); err != nil {
		return Node{}, err
	}
	return *nodeOf(response.Node), nil
}

// PutResult describes a put that has happened.
type PutResult struct {
	Index   uint64 // The new update index, for [IfIndex].
	Created bool
}

// Put creates or overwrites a value.
func (s *Store) Put(ctx context.Context, key string, value []byte, options ...PutOption) (PutResult, error) {
	request := &pb.PutRequest{GroupId: s.group, Guard: s.guard, Key: []byte(key), Value: value, AllowEmpty: s.allowEmpty}
	with(request, options, PutOption.put)
	response := &pb.WriteResponse{}
	if err := s.write(ctx, op{"put", key}, pb.Kv_Put_FullMethodName, request, &request.Session, response); err != nil {
		return PutResult{}, err
	}
	return PutResult{response.Index, response.Code == pb.Code_SUCCESS}, nil
}

// Remove removes a value or a directory, and reports whether it existed.
func (s *Store) Remove(ctx context.Context, key string, options ...RemoveOption) (existed bool, err error) {
	request := with(&pb.RemoveRequest{GroupId: s.group, Guard: s.guard, Key: []byte(key)}, options, RemoveOption.remove)
	err = s.write(ctx, op{"remove", key}, pb.Kv_Remove_FullMethodName, request, &request.Session, &pb.WriteResponse{})
	return err == nil, except(err, ErrNotFound)
}

// Mkdir creates a directory unless it exists.
func (s *Store) Mkdir(ctx context.Context, key string, options ...MkdirOption) error {
	request := with(&pb.MkdirRequest{GroupId: s.group, Guard: s.guard, Key: []byte(key)}, options, MkdirOption.mkdir)
	err := s.write(ctx, op{"mkdir", key}, pb.Kv_Mkdir_FullMethodName, request, &request.Session, &pb.WriteResponse{})
	return except(err, "DIR_EXISTS")
}

// CompareAndSet writes value if the key holds expect. Nil means that the key must not exist, or is to be removed.
func (s *Store) CompareAndSet(ctx context.Context, key string, expect, value []byte) (swapped bool, err error) {
	o, request := op{"compare and set", key}, &pb.CompareAndSetRequest{
		GroupId: s.group, Guard: s.guard, Key: []byte(key), Expect: expect, New: value, AllowEmpty: s.allowEmpty,
	}
	err = s.write(ctx, o, pb.Kv_CompareAndSet_FullMethodName, request, &request.Session, &pb.WriteResponse{})
	return err == nil, except(err, ErrMismatch)
}

func except(err error, code Code) error {
	if errors.Is(err, code) {
		return nil
	}
	return err
}

// Page is a part of a listing.
type Page struct {
	Nodes []Node
	Next  Continuation // Empty on the last page.

	index       uint64
	watchCursor []byte
}

// ListPage returns one page of a directory. The empty key is the root.
func (s *Store) ListPage(ctx context.Context, key string, options ...ListOption) (Page, error) {
	request := with(&pb.ListRequest{GroupId: s.group, Key: []byte(key), Consistency: s.consistency}, options, ListOption.list)
	response := &pb.ListResponse{}
	err := s.read(ctx, op{"list", key}, pb.Kv_List_FullMethodName, request, response)
	page := Page{Next: response.Continuation, index: response.Index, watchCursor: response.WatchCursor}
	for _, node := range response.Nodes {
		page.Nodes = append(page.Nodes, *nodeOf(node))
	}
	return page, err
}

// List yields the children of a directory in order. Each page is read when it is needed. An error ends the sequence.
func (s *Store) List(ctx context.Context, key string, options ...ListOption) iter.Seq2[Node, error] {
	first := with(&pb.ListRequest{}, options, ListOption.list).Continuation
	return pages(first, func(next Continuation) ([]Node, Continuation, error) {
		page, err := s.ListPage(ctx, key, append(slices.Clip(options), next)...)
		return page.Nodes, page.Next, err
	})
}

// pages yields the items of one page after the other. A page may be empty although more follow.
func pages[T any](first Continuation, read func(Continuation) ([]T, Continuation, error)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		items, next, err := read(first)
		for err == nil {
			for _, item := range items {
				if !yield(item, nil) {
					return
				}
			}
			if len(next) == 0 {
				return
			}
			items, next, err = read(next)
		}
		var none T
		yield(none, err)
	}
}

func convert[A, B any](list []A, one func(A) B) []B {
	converted := make([]B, len(list))
	for i, item := range list {
		converted[i] = one(item)
	}
	return converted
}
