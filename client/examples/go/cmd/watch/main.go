// Watch prints everything below a directory, then every change.
package main

import (
	"context"
	"fmt"
	"log"
	"os"

	pb "dtkv.dev/examples/dtkvv1"
	"dtkv.dev/examples/store"
)

// listAll returns the index of the first page. Later pages may be newer; a watch from there misses nothing.
func listAll(ctx context.Context, s *store.Store, directory []byte) (index uint64, err error) {
	request := &pb.ListRequest{GroupId: s.Group, Key: directory, Recursive: true}
	for {
		page, err := s.List(ctx, request)
		if err := store.Expect(page, err, pb.Code_SUCCESS, pb.Code_NOT_FOUND); err != nil {
			return 0, err
		}
		if request.Continuation == nil {
			index = page.Index
			fmt.Println("LISTING", index)
		}
		for _, node := range page.Nodes {
			fmt.Printf("NODE %s %s\n", node.Key, node.Value)
		}
		if len(page.Continuation) == 0 {
			return index, nil
		}
		request.Continuation = page.Continuation
	}
}

// follow advances the cursor of the request. It returns nil when the history no longer has the next event.
func follow(ctx context.Context, s *store.Store, request *pb.WatchEventsRequest) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stream, err := s.WatchEvents(ctx, request)
	if err != nil {
		return err
	}
	for {
		response, err := stream.Recv()
		if err != nil {
			return err
		}
		for _, event := range response.Events {
			fmt.Printf("%v %s %s\n", event.Kind, event.Key, event.Value)
		}
		if response.End != nil {
			return nil
		}
		request.Cursor = response.Cursor
	}
}

func watch(ctx context.Context, s *store.Store, directory []byte) error {
	request := &pb.WatchEventsRequest{GroupId: s.Group, Keys: [][]byte{directory}}
	for {
		if request.Cursor == nil {
			index, err := listAll(ctx, s, directory)
			if err != nil {
				return err
			}
			request.Cursor = &pb.WatchCursor{Index: index + 1}
		}
		if err := follow(ctx, s, request); err == nil {
			request.Cursor = nil
		} else if err := s.Recover(ctx, err); err != nil {
			return err
		}
	}
}

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: watch DIRECTORY")
	}
	s, err := store.Open()
	if err != nil {
		log.Fatal(err)
	}
	log.Fatal(watch(context.Background(), s, []byte(os.Args[1])))
}
