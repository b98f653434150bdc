// Package store is a client of DtKV that retries calls and numbers writes.
package store

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strconv"

	pb "dtkv.dev/examples/dtkvv1"
)

// Store is one client of one keyspace or group. It makes one call at a time, so give each goroutine its own.
type Store struct {
	pb.KvClient
	*conn
	Group    uint32
	clientID [16]byte
	sequence uint64
}

// Open returns a client for DTKV_ADDRESS, DTKV_KEYSPACE or else DTKV_GROUP, and DTKV_CREDENTIALS.
func Open() (*Store, error) {
	group, err := strconv.ParseUint(cmp.Or(os.Getenv("DTKV_GROUP"), "1"), 10, 32)
	if err != nil {
		return nil, fmt.Errorf("DTKV_GROUP: %w", err)
	}
	keyspace := os.Getenv("DTKV_KEYSPACE")
	if keyspace != "" {
		group = 0
	}
	first, err := dial(cmp.Or(os.Getenv("DTKV_ADDRESS"), "127.0.0.1:9332"))
	if err != nil {
		return nil, fmt.Errorf("connecting to DTKV_ADDRESS: %w", err)
	}
	c := &conn{first, keyspace}
	s := &Store{KvClient: pb.NewKvClient(c), conn: c, Group: uint32(group)}
	if s.clientID, err = newClientID(context.Background(), c); err != nil {
		c.Close()
		return nil, err
	}
	return s, nil
}

// Next numbers a write, so that it is applied once, however often it is sent.
func (s *Store) Next() *pb.Session {
	s.sequence++
	return &pb.Session{ClientId: s.clientID[:], Sequence: s.sequence, AcknowledgedBelow: s.sequence}
}
