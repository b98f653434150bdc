// Register keeps a service registered for as long as this process runs.
package main

import (
	"context"
	"errors"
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
		log.Fatal("usage: register KEY ADDRESS")
	}
	if err := run(os.Args[1], os.Args[2]); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(key, address string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	client, err := dtkv.Connect(ctx, dtkv.Config{Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer client.Close() // Also removes the registration.

	registration, err := client.DefaultStore().Register(ctx, key, []byte(address), 10*time.Second)
	if err != nil {
		return err
	}
	for {
		fmt.Println("registered")
		select {
		case <-ctx.Done():
		case <-registration.Lost():
		}
		// After a loss, the client registers again by itself.
		if err := registration.Wait(ctx); err != nil {
			return err
		}
	}
}
