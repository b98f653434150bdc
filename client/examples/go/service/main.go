// Service registers itself and follows its configuration.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"

	dtkv "dtkv.dev/dtkv.git/client/go"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: service NAME ADDRESS")
	}
	if err := run(os.Args[1], os.Args[2]); err != nil {
		log.Fatal(err)
	}
}

func run(name, address string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	client, err := dtkv.Connect(ctx, dtkv.Config{Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer client.Close() // Also removes the registration.

	store := client.DefaultStore() // The keyspace in DTKV_KEYSPACE.
	key := "services." + dtkv.Escape(name)
	if _, err := store.Register(ctx, key, []byte(address), 10*time.Second); err != nil {
		return err
	}

	for config, err := range store.Follow(ctx, "config") {
		if err != nil {
			return err
		}
		fmt.Printf("greeting: %s\n", config.Get("config.greeting"))
	}
	return nil
}
