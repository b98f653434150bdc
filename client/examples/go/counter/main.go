// Counter increments a counter with get and put, and prints each new number.
package main

import (
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"strconv"
	"time"

	dtkv "dtkv.dev/dtkv.git/client/go"
)

func main() {
	if len(os.Args) != 3 {
		log.Fatal("usage: counter KEY PAUSE_MS")
	}
	pause, err := time.ParseDuration(os.Args[2] + "ms")
	if err != nil {
		log.Fatal("PAUSE_MS must be a number: ", err)
	}
	if err := run(context.Background(), os.Args[1], pause); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, key string, pause time.Duration) error {
	client, err := dtkv.Connect(ctx, dtkv.Config{Timeout: time.Minute})
	if err != nil {
		return err
	}
	defer client.Close()

	for {
		number, err := increment(ctx, client.DefaultStore(), key)
		if err != nil {
			return err
		}
		fmt.Println(number)
		time.Sleep(pause)
	}
}

// increment returns the new number.
func increment(ctx context.Context, store *dtkv.Store, key string) (int, error) {
	for {
		number, index, err := read(ctx, store, key)
		if err != nil {
			return 0, err
		}
		number++
		_, err = store.Put(ctx, key, []byte(strconv.Itoa(number)), dtkv.IfIndex(index), dtkv.CreateParents)
		// A mismatch comes from another client, never from a retry.
		if !errors.Is(err, dtkv.ErrMismatch) {
			return number, err
		}
	}
}

// read returns the number and its update index. Both are 0 if the key is missing.
func read(ctx context.Context, store *dtkv.Store, key string) (int, uint64, error) {
	node, err := store.Get(ctx, key)
	if errors.Is(err, dtkv.ErrNotFound) {
		return 0, 0, nil
	}
	if err != nil {
		return 0, 0, err
	}
	number, err := strconv.Atoi(string(node.Value))
	return number, node.UpdateIndex, err
}
