package main

import (
	"bufio"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"testing"

	dtkv "dtkv.dev/dtkv.git/client/go"
)

var port = flag.Int("port", 19331, "the first of three free ports for the node")

// startStore runs a real node until the test ends, and returns its empty keyspace.
func startStore(t *testing.T) *dtkv.Store {
	t.Helper()
	node := exec.CommandContext(t.Context(), "dtkv-node", "dev",
		"--nodes", "1", "--groups", "0", "--keyspace", "test", "--port", fmt.Sprint(*port), "--data", t.TempDir())
	node.Stderr = os.Stderr
	output, err := node.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := node.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { node.Wait() })

	// The node prints this once the keyspace is ready.
	for lines := bufio.NewScanner(output); !strings.Contains(lines.Text(), "Ctrl-C stops"); {
		if !lines.Scan() {
			t.Fatal("dtkv-node did not start")
		}
	}
	address := fmt.Sprintf("http://127.0.0.1:%d", *port+1)
	client, err := dtkv.Connect(t.Context(), dtkv.Config{Addresses: []string{address}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client.Keyspace("test")
}

func TestNoIncrementIsLost(t *testing.T) {
	store := startStore(t)
	var workers sync.WaitGroup
	for range 5 {
		workers.Go(func() {
			if _, err := increment(t.Context(), store, "count"); err != nil {
				t.Error(err)
			}
		})
	}
	workers.Wait()
	if number, _, err := read(t.Context(), store, "count"); number != 5 {
		t.Errorf("got %d and the error %v, want 5", number, err)
	}
}
