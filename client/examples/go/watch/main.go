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
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, directory string) error {
	client, err := dtkv.Connect(ctx, dtkv.Config{Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer client.Close()

	for event, err := range client.DefaultStore().Watch(ctx, directory) {
		if err != nil {
			return err
		}
		show(event)
	}
	return nil
}

func show(event dtkv.Event) {
	if event.Kind != dtkv.EventResync {
		fmt.Printf("%s %s %s\n", event.Kind, event.Key, event.Value)
		return
	}
	fmt.Println("LISTING")
	for _, node := range event.Nodes {
		fmt.Printf("NODE %s %s\n", node.Key, node.Value)
	}
}
