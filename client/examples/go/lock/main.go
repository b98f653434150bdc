// Lock competes for a lock, and writes its fencing token to a key whenever it wins.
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
		log.Fatal("usage: lock LOCK KEY")
	}
	ctx, _ := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	client := must(dtkv.Connect(ctx, dtkv.Config{Timeout: time.Minute}))
	defer client.Close() // Also releases the lock.
	context.AfterFunc(ctx, func() { client.Close() })
	for store := client.DefaultStore(); ; {
		lock, err := store.Lock(ctx, os.Args[1], 10*time.Second)
		if ctx.Err() != nil {
			return
		}
		fmt.Println("acquired", must(lock, err).Token())
		// The lock can expire while this process is paused. The guard makes that safe.
		put, err := store.Guarded(lock.Guard()).Put(lock.Context(), os.Args[2], fmt.Append(nil, lock.Token()))
		if lock.Err() == nil && !errors.Is(err, dtkv.ErrFenced) {
			must(put, err)
		}
		if <-lock.Context().Done(); errors.Is(lock.Close(), dtkv.ErrLost) {
			fmt.Println("lost", lock.Token())
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
