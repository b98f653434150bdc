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
	ctx, key, pause := context.Background(), os.Args[1], must(time.ParseDuration(os.Args[2]+"ms"))
	store := must(dtkv.Connect(ctx, dtkv.Config{Timeout: time.Minute})).DefaultStore()
	for {
		next := 1
		node, err := store.Get(ctx, key)
		if !errors.Is(err, dtkv.ErrNotFound) {
			next += must(strconv.Atoi(string(must(node, err).Value)))
		}
		put, err := store.Put(ctx, key, fmt.Append(nil, next), dtkv.IfIndex(node.UpdateIndex), dtkv.CreateParents)
		if !errors.Is(err, dtkv.ErrMismatch) { // A mismatch comes from another client, never from a retry.
			must(put, err)
			fmt.Println(next)
			time.Sleep(pause)
		}
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}
