// Register keeps a service registered for as long as this process runs.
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

const ttl = 10 * time.Second

func registerOrRenew(ctx context.Context, s *store.Store, key, address []byte) error {
	renewed, err := s.KeepAlive(ctx, &pb.KeepAliveRequest{GroupId: s.Group, Session: s.Next()})
	if err := store.Expect(renewed, err, pb.Code_SUCCESS); err != nil || renewed.Count > 0 {
		return err
	}
	// We own nothing: this is the first call, or the key has expired.
	put, err := s.Put(ctx, &pb.PutRequest{
		GroupId:       s.Group,
		Session:       s.Next(),
		Key:           key,
		Value:         address,
		TtlMs:         new(uint64(ttl.Milliseconds())),
		CreateParents: true,
	})
	// After a crash, the key belongs to the previous process until it expires.
	if put.GetCode() == pb.Code_NOT_OWNER {
		fmt.Println("taken")
		return nil
	}
	if err := store.Expect(put, err, pb.Code_SUCCESS, pb.Code_SUCCESS_OVERWRITE); err != nil {
		return err
	}
	fmt.Println("registered")
	return nil
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: register KEY ADDRESS")
	}
	s, err := store.Open()
	if err != nil {
		log.Fatal(err)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	for {
		if err := registerOrRenew(ctx, s, []byte(os.Args[1]), []byte(os.Args[2])); err != nil && ctx.Err() == nil {
			log.Fatal(err)
		}
		if store.Sleep(ctx, ttl/3) != nil {
			break
		}
	}
	dropped, err := s.DropOwner(context.Background(), &pb.DropOwnerRequest{GroupId: s.Group, Session: s.Next()})
	if err := store.Expect(dropped, err, pb.Code_SUCCESS); err != nil {
		log.Fatal(err)
	}
}
