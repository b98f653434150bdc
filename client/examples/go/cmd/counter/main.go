// Counter increments a counter with get and put, and prints each new number.
package main

import (
	"cmp"
	"context"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	pb "dtkv.dev/examples/dtkvv1"
	"dtkv.dev/examples/store"
)

func increment(ctx context.Context, s *store.Store, key []byte) (int, error) {
	for {
		read, err := s.Get(ctx, &pb.GetRequest{GroupId: s.Group, Key: key})
		if err := store.Expect(read, err, pb.Code_SUCCESS, pb.Code_NOT_FOUND); err != nil {
			return 0, err
		}
		last, err := strconv.Atoi(cmp.Or(string(read.Node.GetValue()), "0"))
		if err != nil {
			return 0, err
		}
		put, err := s.Put(ctx, &pb.PutRequest{
			GroupId:       s.Group,
			Session:       s.Next(),
			Key:           key,
			Value:         []byte(strconv.Itoa(last + 1)),
			CreateParents: true,
			ExpectIndex:   new(read.Node.GetUpdateIndex()),
		})
		// The write is numbered, so a mismatch comes from another client, never from our own retry.
		if put.GetCode() != pb.Code_CAS_MISMATCH {
			return last + 1, store.Expect(put, err, pb.Code_SUCCESS, pb.Code_SUCCESS_OVERWRITE)
		}
	}
}

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: counter KEY PAUSE_MS")
	}
	pauseMs, err := strconv.Atoi(os.Args[2])
	if err != nil {
		log.Fatal(err)
	}
	s, err := store.Open()
	if err != nil {
		log.Fatal(err)
	}
	for {
		number, err := increment(context.Background(), s, []byte(os.Args[1]))
		if err != nil {
			log.Fatal(err)
		}
		fmt.Println(number)
		time.Sleep(time.Duration(pauseMs) * time.Millisecond)
	}
}
