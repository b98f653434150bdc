package dtkv

import (
	"context"
	"fmt"
	"iter"
	"time"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

const reasonBytesMax = 512

// WithReason returns the same store, whose writes say why they are made. The history and the audit show that. Writes
// fail with [ErrInvalidArgument] if the reason has more than 512 bytes.
func (s *Store) WithReason(reason string) *Store {
	view := *s
	view.reason = reason
	return &view
}

// Moment is a time or an index in the past. The zero Moment is the present.
type Moment struct {
	time  *time.Time
	index *uint64
}

// AtTime is the state with all writes up to this time, by the clocks of the nodes.
func AtTime(t time.Time) Moment { return Moment{time: &t} }

// AtIndex is the state with all writes up to this index. It exists only within one partition.
func AtIndex(index uint64) Moment { return Moment{index: &index} }

func (m Moment) encode(o op) (*pb.Moment, error) {
	switch {
	case m.index != nil:
		return &pb.Moment{At: &pb.Moment_Index{Index: *m.index}}, nil
	case m.time == nil:
		return &pb.Moment{}, nil
	case m.time.Before(time.Unix(0, 0)):
		return nil, o.error(ErrInvalidArgument, fmt.Sprintf("the time %v is before 1970; choose one within the history", m.time))
	}
	return &pb.Moment{At: &pb.Moment_TimeMs{TimeMs: uint64(m.time.UnixMilli())}}, nil
}

// GetAt is [Store.Get] at an earlier moment. The node has only Key, Value and Dir.
//
// It fails with [ErrNoHistory] if the keyspace keeps no history, or that lacks the moment or the value.
func (s *Store) GetAt(ctx context.Context, key string, at Moment) (Node, error) {
	o := op{"get", key}
	moment, err := at.encode(o)
	if err != nil {
		return Node{}, err
	}
	request := &pb.GetAtRequest{GroupId: s.group, Key: []byte(key), Consistency: s.consistency, Moment: moment}
	response := &pb.GetResponse{}
	if err := s.read(ctx, o, pb.Kv_GetAt_FullMethodName, request, response); err != nil {
		return Node{}, err
	}
	return pastNodeOf(response.Node), nil
}

// ListAt is [Store.List] at an earlier moment, in the way of [Store.GetAt].
func (s *Store) ListAt(ctx context.Context, key string, at Moment, options ...ListOption) iter.Seq2[Node, error] {
	o, wanted := op{"list", key}, with(&pb.ListRequest{}, options, ListOption.list)
	return pages(wanted.Continuation, func(next Continuation) ([]Node, Continuation, error) {
		moment, err := at.encode(o)
		if err != nil {
			return nil, nil, err
		}
		request := &pb.ListAtRequest{
			GroupId: s.group, Key: []byte(key), Consistency: s.consistency, Moment: moment,
			Limit: wanted.Limit, Continuation: next, KeysOnly: wanted.KeysOnly, Recursive: wanted.Recursive,
		}
		response := &pb.ListResponse{}
		err = s.read(ctx, o, pb.Kv_ListAt_FullMethodName, request, response)
		return convert(response.Nodes, pastNodeOf), response.Continuation, err
	})
}

func pastNodeOf(n *pb.Node) Node { return Node{Key: string(n.Key), Value: n.Value, Dir: n.Dir} }

// Change is what one write has done to one key.
type Change struct {
	Key           string
	Index         uint64
	Time          time.Time
	Author        Author
	Reason        string // See [Store.WithReason].
	Before, After State
}

// Author is the caller of a write. Each part may be empty.
type Author struct {
	Identity string // Like "sa:shop/cart". The store has verified only this part.
	Name     string // The Label of its [Config].
	Host     string
}

// State is what a key was before or after a [Change].
type State struct {
	Kind  StateKind
	Value []byte // Nil unless the kind is [StateValue], with [KeysOnly], and if one of the next two is set.

	Forgotten bool // An operator has erased the value from the history.
	TooLarge  bool // The value, or the contents of the directory, did not fit into the history.
}

// StateKind says what a key was.
type StateKind string

// The kinds of states.
const (
	StateAbsent    StateKind = "ABSENT"
	StateValue     StateKind = "VALUE"
	StateDirectory StateKind = "DIRECTORY"
	StateUnknown   StateKind = "UNKNOWN" // It was below a directory that was too large.
)

// History yields the changes of a key, the newest first; with [Recursive], also those below it. Each page is read when
// it is needed. Temporary nodes and locks have no history. An error, such as [ErrNoHistory], ends the sequence.
func (s *Store) History(ctx context.Context, key string, options ...ListOption) iter.Seq2[Change, error] {
	wanted := with(&pb.ListRequest{}, options, ListOption.list)
	return pages(wanted.Continuation, func(next Continuation) ([]Change, Continuation, error) {
		request := &pb.ListChangesRequest{
			GroupId: s.group, Key: []byte(key), Consistency: s.consistency,
			Limit: wanted.Limit, Continuation: next, KeysOnly: wanted.KeysOnly, Recursive: wanted.Recursive,
		}
		response := &pb.ListChangesResponse{}
		err := s.call(ctx, op{"history", key}, pb.Kv_ListChanges_FullMethodName, request, response, nil)
		changes := convert(response.Changes, func(c *pb.KeyChange) Change { return changeOf(c, wanted.KeysOnly) })
		return changes, response.Continuation, err
	})
}

func changeOf(c *pb.KeyChange, keysOnly bool) Change {
	return Change{
		Key: string(c.Key), Index: c.Index, Time: time.UnixMilli(int64(c.TimeMs)), Reason: c.Reason,
		Author: Author{Identity: c.Author.GetIdentity(), Name: c.Author.GetName(), Host: c.Author.GetHost()},
		Before: stateOf(c.Before, keysOnly), After: stateOf(c.After, keysOnly),
	}
}

func stateOf(s *pb.KeyState, keysOnly bool) State {
	state := State{
		Kind:      StateKind(s.GetKind().String()),
		Forgotten: s.GetGap() == pb.KeyState_FORGOTTEN,
		TooLarge:  s.GetGap() == pb.KeyState_TOO_LARGE,
	}
	if state.Kind == StateValue && s.GetGap() == pb.KeyState_NONE && !keysOnly {
		state.Value = append([]byte{}, s.Value...)
	}
	return state
}
