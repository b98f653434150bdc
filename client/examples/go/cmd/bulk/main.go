// Bulk writes a megabyte to each key with gzip, then reads all of them in pages.
package main

import (
	"bytes"
	"context"
	"fmt"
	"log"
	"os"

	"google.golang.org/grpc"
	"google.golang.org/grpc/encoding/gzip"

	pb "dtkv.dev/examples/dtkvv1"
	"dtkv.dev/examples/store"
)

func writeAndRead(ctx context.Context, s *store.Store, keys [][]byte) error {
	value := bytes.Repeat([]byte("x"), 1_000_000)
	for _, key := range keys {
		request := &pb.PutRequest{GroupId: s.Group, Session: s.Next(), Key: key, Value: value, CreateParents: true}
		put, err := s.Put(ctx, request, grpc.UseCompressor(gzip.Name))
		if err := store.Expect(put, err, pb.Code_SUCCESS, pb.Code_SUCCESS_OVERWRITE); err != nil {
			return err
		}
	}
	for len(keys) > 0 {
		page, err := s.BatchGetPage(ctx, &pb.BatchGetRequest{GroupId: s.Group, Keys: keys})
		if err != nil {
			return err
		}
		for _, item := range page.Items {
			if err := store.Expect(item, nil, pb.Code_SUCCESS); err != nil {
				return err
			}
			fmt.Printf("%s %d\n", item.Node.Key, len(item.Node.Value))
		}
		keys = keys[len(page.Items):]
	}
	return nil
}

func main() {
	if len(os.Args) < 2 {
		log.Fatal("usage: bulk KEY...")
	}
	s, err := store.Open()
	if err != nil {
		log.Fatal(err)
	}
	var keys [][]byte
	for _, key := range os.Args[1:] {
		keys = append(keys, []byte(key))
	}
	if err := writeAndRead(context.Background(), s, keys); err != nil {
		log.Fatal(err)
	}
}
