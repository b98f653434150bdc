package dtkv

import (
	"encoding/hex"
	"fmt"
	"regexp"

	"google.golang.org/protobuf/encoding/protowire"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// Cursor is a place among the changes of a watched key, for [Store.WatchFrom]. It is text that a program can store,
// and the libraries for Java and Python understand it too.
type Cursor string

// CursorAt returns the cursor whose first changes have this index or a later one. To continue after a write, pass its
// index plus 1. The watched key must be within one partition.
func CursorAt(index uint64) Cursor { return position{events: &pb.WatchCursor{Index: index}}.cursor() }

var cursorSyntax = regexp.MustCompile(`^(\d+\.\d+\.\d+|k([0-9a-f]{2})+)$`)

// position is where a watch continues. At most one of its fields is set.
type position struct {
	events   *pb.WatchCursor // Within a partition.
	keyspace []byte          // Above the partitions.
}

func (c Cursor) position() (p position, err error) {
	text := string(c)
	switch {
	case text == "":
	case !cursorSyntax.MatchString(text):
		err = fmt.Errorf("%.80q is no cursor; pass that of an event", text)
	case text[0] == 'k':
		p.keyspace, err = hex.DecodeString(text[1:])
	default:
		p.events = &pb.WatchCursor{}
		_, err = fmt.Sscanf(text, "%d.%d.%d", &p.events.Index, &p.events.Skip, &p.events.Generation)
	}
	return p, err
}

func (p position) cursor() Cursor {
	if p.isAbovePartitions() {
		return Cursor("k" + hex.EncodeToString(p.keyspace))
	}
	return Cursor(fmt.Sprintf("%d.%d.%d", p.events.GetIndex(), p.events.GetSkip(), p.events.GetGeneration()))
}

func (p position) isAbovePartitions() bool { return len(p.keyspace) > 0 }

func (p position) isNone() bool { return p.events == nil && !p.isAbovePartitions() }

// setCursors sets the cursor of each event of one response, from the positions before and after that response.
func setCursors(events []Event, before, after position) {
	if len(events) == 0 {
		return
	}
	cursor := before.cursor()
	index, skip := before.events.GetIndex(), before.events.GetSkip()
	for i := range events {
		// Above the partitions only nodes can make cursors, so all events but the last get the earlier cursor.
		if !before.isAbovePartitions() {
			if events[i].Index != index {
				index, skip = events[i].Index, 0
			}
			skip++
			cursor = position{events: &pb.WatchCursor{Index: index, Skip: skip, Generation: after.events.GetGeneration()}}.cursor()
		}
		events[i].Cursor = cursor
	}
	events[len(events)-1].Cursor = after.cursor()
}

// progress is how far a watch has come in one shard.
type progress struct {
	shard, level uint64
	next         uint64 // The first index of which no event has arrived.
}

// shards returns the progress in each shard. Above the partitions, it decodes the nodes' cursor, a protobuf message.
func (p position) shards() (all []progress) {
	if !p.isAbovePartitions() {
		return []progress{{next: p.events.GetIndex() + uint64(min(p.events.GetSkip(), 1))}}
	}
	const positions, shard, level, index, skip = 1, 1, 2, 4, 5
	for _, encoded := range fields(p.keyspace)[positions] {
		found := fields(encoded)
		number := func(field protowire.Number) (value uint64) {
			for _, varint := range found[field] {
				value, _ = protowire.ConsumeVarint(varint)
			}
			return value
		}
		all = append(all, progress{number(shard), number(level), number(index) + min(number(skip), 1)})
	}
	return all
}

// hasReached reports whether every shard has delivered all indexes before its goal.
func hasReached(shards, goal []progress) bool {
	for _, own := range shards {
		for _, wanted := range goal {
			// After a split, both halves continue the log of their shard.
			overlaps := (own.shard^wanted.shard)&(1<<min(own.level, wanted.level)-1) == 0
			if overlaps && own.next < wanted.next {
				return false
			}
		}
	}
	return true
}

// fields returns the values in a protobuf message by their numbers, up to the first damaged one.
func fields(message []byte) map[protowire.Number][][]byte {
	all := map[protowire.Number][][]byte{}
	for {
		number, kind, length := protowire.ConsumeField(message)
		if length < 0 {
			return all
		}
		_, _, tagLength := protowire.ConsumeTag(message)
		value := message[tagLength:length]
		if kind == protowire.BytesType {
			value, _ = protowire.ConsumeBytes(value)
		}
		all[number] = append(all[number], value)
		message = message[length:]
	}
}
