// Lock competes for a lock, and writes a key for as long as it holds the lock.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	pb "dtkv.dev/examples/dtkvv1"
	"dtkv.dev/examples/store"
)

const holdMs = 10_000

func acquire(ctx context.Context, s *store.Store, lock []byte) (*pb.Guard, error) {
	for {
		// Asking again keeps our place in the queue.
		response, err := s.TryLock(ctx, &pb.TryLockRequest{
			GroupId: s.Group, Session: s.Next(), Key: lock, HoldMs: holdMs, WaitMs: holdMs,
		})
		if response.GetCode() != pb.Code_LOCK_BY_OTHER {
			guard := &pb.Guard{Lock: lock, FencingToken: response.GetFencingToken()}
			return guard, store.Expect(response, err, pb.Code_SUCCESS, pb.Code_LOCK_BY_SELF)
		}
		if err := store.Sleep(ctx, time.Second); err != nil {
			return nil, err
		}
	}
}

// lead acquires the lock, and returns nil when it is lost.
func lead(ctx context.Context, s *store.Store, lock, key []byte) error {
	guard, err := acquire(ctx, s, lock)
	if err != nil {
		return err
	}
	fmt.Println("acquired", guard.FencingToken)
	for {
		// The lock can expire at any time, for example while this process is paused. The guard makes that safe.
		put, err := s.Put(ctx, &pb.PutRequest{
			GroupId: s.Group, Session: s.Next(), Key: key, Value: fmt.Append(nil, guard.FencingToken), Guard: guard,
		})
		if put.GetCode() == pb.Code_FENCED {
			fmt.Println("lost", guard.FencingToken)
			return nil
		}
		if err := store.Expect(put, err, pb.Code_SUCCESS, pb.Code_SUCCESS_OVERWRITE); err != nil {
			return err
		}
		renewed, err := s.UpdateLease(ctx, &pb.UpdateLeaseRequest{
			GroupId: s.Group, Session: s.Next(), Key: lock, HoldMs: holdMs, Guard: guard,
		})
		if err := store.Expect(renewed, err, pb.Code_SUCCESS, pb.Code_FENCED); err != nil {
			return err
		}
		if err := store.Sleep(ctx, time.Second); err != nil {
			return err
		}
	}
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: lock LOCK KEY")
	}
	s, err := store.Open()
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	lock, key := []byte(os.Args[1]), []byte(os.Args[2])
	for ctx.Err() == nil {
		if err := lead(ctx, s, lock, key); err != nil && ctx.Err() == nil {
			log.Fatal(err)
		}
	}
	// Releases the lock or leaves its queue, so that the next client need not wait for the expiry.
	unlocked, err := s.Unlock(context.Background(), &pb.UnlockRequest{GroupId: s.Group, Session: s.Next(), Key: lock})
	if err := store.Expect(unlocked, err, pb.Code_SUCCESS, pb.Code_LOCK_BY_OTHER, pb.Code_NOT_FOUND); err != nil {
		log.Fatal(err)
	}
}
