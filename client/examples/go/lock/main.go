// Lock competes for a lock, and writes its fencing token to a key whenever it wins.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	dtkv "dtkv.dev/dtkv.git/client/go"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: lock LOCK KEY")
	}
	if err := run(os.Args[1], os.Args[2]); err != nil && !errors.Is(err, context.Canceled) {
		log.Fatal(err)
	}
}

func run(lockKey, key string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()

	client, err := dtkv.Connect(ctx, dtkv.Config{Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer client.Close()

	for {
		if err := hold(ctx, client.DefaultStore(), lockKey, key); err != nil {
			return err
		}
	}
}

// hold waits for the lock, and keeps it for as long as it can. It returns nil after a loss.
func hold(ctx context.Context, store *dtkv.Store, lockKey, key string) error {
	lock, err := store.Lock(ctx, lockKey, 10*time.Second)
	if err != nil {
		return err
	}
	defer lock.Close()
	fmt.Println("acquired", lock.Token())

	// The lock can expire while this process is paused. The guard makes that safe.
	token := strconv.FormatUint(lock.Token(), 10)
	_, err = store.Guarded(lock.Guard()).Put(lock.Context(), key, []byte(token))
	isLost := lock.Err() != nil || errors.Is(err, dtkv.ErrFenced)
	if err != nil && !isLost {
		return err
	}

	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-lock.Context().Done():
		fmt.Println("lost", lock.Token())
		return nil
	}
}
