package main

import (
	"context"
	dtkv "dtkv.dev/dtkv.git/client/go"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	client := must(dtkv.Connect(ctx, dtkv.Config{Timeout: time.Minute}))
	defer client.Close() // Also removes the registration.
	must(client.DefaultStore().Register(ctx, "services."+os.Args[1], []byte(os.Args[2]), 10*time.Second))
	for config, err := range client.DefaultStore().Follow(ctx, "config") {
		fmt.Printf("greeting: %s\n", must(config, err).Get("config.greeting"))
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
