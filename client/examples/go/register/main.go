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

	dtkv "dtkv.dev/dtkv.git/client/go"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: register KEY ADDRESS")
	}
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	client := must(dtkv.Connect(ctx, dtkv.Config{Timeout: time.Minute}))
	defer client.Close() // Also removes the registration.
	registration := must(client.DefaultStore().Register(ctx, os.Args[1], []byte(os.Args[2]), 10*time.Second))
	context.AfterFunc(ctx, func() { registration.Close() })
	for registration.Wait(ctx) == nil {
		fmt.Println("registered")
		<-registration.Lost()
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
