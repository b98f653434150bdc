package main

import "context"
import dtkv "dtkv.dev/dtkv.git/client/go"
import "log"
import "os"
import "os/signal"
import "syscall"
import "time"

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: service NAME ADDRESS")
	}
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	client := must(dtkv.Connect(ctx, dtkv.Config{Timeout: time.Minute}))
	defer client.Close() // Also removes the registration.
	must(client.DefaultStore().Register(ctx, "services."+os.Args[1], []byte(os.Args[2]), 10*time.Second))
	for config, err := range client.DefaultStore().Follow(ctx, "config") {
		os.Stdout.WriteString("greeting: " + string(must(config, err).Get("config.greeting")) + "\n")
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
