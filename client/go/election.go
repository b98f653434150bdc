package dtkv

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"strconv"
	"strings"
	"time"
)

// The libraries of all languages share this layout: an election is a directory with the lock KEY.lock, and the
// winner's value in the temporary node KEY.leader-TOKEN.
const lockSuffix, leaderInfix = ".lock", ".leader-"

// Leader is the winner of an election. The zero Leader means that there is none.
type Leader struct {
	Value []byte
	Token uint64
}

// Elect waits like [Store.Lock] until the caller leads, and publishes value, such as its address. The caller leads
// while it holds the returned lock, and resigns by closing it. The key is a directory within one partition.
func (s *Store) Elect(ctx context.Context, key string, value []byte, ttl time.Duration) (*Lock, error) {
	return s.lock(ctx, key+lockSuffix, ttl, true, func(ctx context.Context, l *Lock) error {
		node := key + leaderInfix + strconv.FormatUint(l.token, 10)
		if l.announced != "" && l.announced != node {
			// Remove the node of an earlier, expired grant, so that it does not show a leader.
			if _, err := l.owner.store.Remove(ctx, l.announced); err != nil {
				return err
			}
		}
		l.announced = node
		_, err := l.owner.store.Guarded(l.Guard()).Put(ctx, node, value, TTL(ttl))
		return err
	})
}

// Proclaim replaces the value of a leader, who stays in office. It is only for a lock that [Store.Elect] has returned.
// It fails with [ErrLost], [ErrFenced] or [ErrClosed] if the caller no longer leads.
func (l *Lock) Proclaim(ctx context.Context, value []byte) error {
	o := op{"proclaim", l.owner.key}
	if l.announced == "" {
		return o.error(ErrInvalidArgument, "a plain lock has no value; use Elect")
	}
	if err := l.Err(); err != nil {
		return o.wrap(err)
	}
	ctx, cancel := until(ctx, l.Context())
	defer cancel()
	own := bytes.Clone(value)
	write := func(ctx context.Context) error {
		result, err := l.owner.store.Guarded(l.Guard()).Put(ctx, l.announced, own, TTL(l.owner.ttl))
		l.owner.rewriter.recordIndex(result.Index)
		return err
	}
	return l.owner.exclusively(ctx, func(ctx context.Context) error {
		err := write(ctx)
		if !errors.Is(err, ErrDidNotHappen) {
			l.owner.rewriter.replaced(write)
		}
		return err
	})
}

// Leader returns the current leader of an election.
func (s *Store) Leader(ctx context.Context, key string) (Leader, error) {
	state := values{}
	for node, err := range s.List(ctx, key) {
		if err != nil {
			return Leader{}, except(err, ErrNotFound)
		}
		state[node.Key] = node.Value
	}
	return state.leader(key), nil
}

// Observe yields the leader of an election, at once and whenever the leader or its value changes. It resumes and ends
// like [Store.Watch].
func (s *Store) Observe(ctx context.Context, key string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		state := values{}
		var last *Leader
		err := s.watch(ctx, key, position{}, func(events []Event) bool {
			state.apply(events)
			leader := state.leader(key)
			same := last != nil && last.Token == leader.Token && bytes.Equal(last.Value, leader.Value)
			last = &leader
			return same || yield(leader, nil)
		})
		if err != nil && ctx.Err() == nil {
			yield(Leader{}, err)
		}
	}
}

// leader returns the entry with the highest token, because the node of a crashed leader can briefly outlive its lock.
func (v values) leader(election string) (leader Leader) {
	for key, value := range v {
		digits, found := strings.CutPrefix(key, election+leaderInfix)
		if token, err := strconv.ParseUint(digits, 10, 64); found && err == nil && token > leader.Token {
			leader = Leader{value, token}
		}
	}
	return leader
}
