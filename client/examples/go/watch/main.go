// Watch prints everything below a directory, then every change.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"time"

	dtkv "dtkv.dev/dtkv.git/client/go"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: watch DIRECTORY")
	}
	ctx := context.Background()
	store := must(dtkv.Connect(ctx, dtkv.Config{Timeout: time.Minute})).DefaultStore()
	for event, err := range store.Watch(ctx, os.Args[1]) {
		if must(event, err).Kind != dtkv.EventResync {
			fmt.Printf("%s %s %s\n", event.Kind, event.Key, event.Value)
			continue
		}
		fmt.Println("LISTING")
		for _, node := range event.Nodes {
			fmt.Printf("NODE %s %s\n", node.Key, node.Value)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
