// Driver lets the end-to-end tests call the library: it reads requests and writes replies as lines of JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"log"
	"os"
	"sync"
	"time"

	dtkv "dtkv.dev/dtkv.git/client/go"
)

type object = map[string]any

type request struct {
	ID, On                                      int
	Guard                                       *int
	Op, Key, Value, Path, Keyspace, Credentials string
	Addresses, Keys                             []string
	Items                                       [][2]string
	Expect, New                                 *string
	Group                                       uint32
	Gzip, Recursive                             bool
	If, Then, Else                              []request

	AllowEmpty  bool    `json:"allow_empty"`
	ExpectIndex *uint64 `json:"expect_index"`
	UpdateIndex *uint64 `json:"update_index"`
	PageSize    uint32  `json:"page_size"`
	TimeoutMs   int     `json:"timeout_ms"`
	TTLMs       int     `json:"ttl_ms"`
	WaitMs      *int    `json:"wait_ms"`
}

// handle is what a request has made.
type handle struct {
	close func() error
	store *dtkv.Store
	cache *dtkv.Cache
	guard dtkv.Guard
	lost  <-chan struct{}
}

var (
	handles sync.Map
	stdout  = log.New(os.Stdout, "", 0)
)

func main() {
	for input := json.NewDecoder(os.Stdin); ; {
		var r request
		if err := input.Decode(&r); errors.Is(err, io.EOF) {
			return
		} else if err != nil {
			log.Fatal(err)
		}
		go func() {
			if result, err := r.run(context.Background()); err != nil {
				r.send("error", describe(err))
			} else {
				r.send("ok", result)
			}
		}()
	}
}

func (r request) send(field string, content object) {
	line, err := json.Marshal(object{"id": r.ID, field: content})
	if err != nil {
		log.Fatal(err)
	}
	stdout.Printf("%s", line)
}

func (r request) run(ctx context.Context) (object, error) {
	switch r.Op {
	case "connect":
		config := dtkv.Config{Addresses: r.Addresses, Credentials: r.Credentials, Timeout: ms(r.TimeoutMs), Gzip: r.Gzip}
		client, err := dtkv.Connect(ctx, config)
		if err != nil {
			return nil, err
		}
		if r.Keyspace != "" {
			return r.made(handle{close: client.Close, store: client.Keyspace(r.Keyspace)})
		}
		return r.made(handle{close: client.Close, store: client.Group(r.Group)})
	case "close":
		if err := find(r.On).close(); !errors.Is(err, dtkv.ErrLost) {
			return object{}, err
		}
		return object{}, nil
	case "lost":
		<-find(r.On).lost
		return object{}, nil
	case "cached":
		values := object{}
		for key, value := range find(r.On).cache.All() {
			values[key] = text(value)
		}
		return object{"values": values}, nil
	case "path":
		key := dtkv.PathToKey(r.Path, "/")
		return object{"key": key, "path": dtkv.KeyToPath(key, "/")}, nil
	}
	store := find(r.On).store
	if r.Guard != nil {
		store = store.Guarded(find(*r.Guard).guard)
	}
	if r.AllowEmpty {
		store = store.WithEmptyValues()
	}
	return r.onKeys(ctx, store)
}

func (r request) onKeys(ctx context.Context, store *dtkv.Store) (object, error) {
	switch r.Op {
	case "get":
		found, err := store.Get(ctx, r.Key)
		if errors.Is(err, dtkv.ErrNotFound) {
			return object{"node": nil}, nil
		}
		return object{"node": node(&found)}, err
	case "put":
		options := []dtkv.PutOption{dtkv.CreateParents}
		if r.ExpectIndex != nil {
			options = append(options, dtkv.IfIndex(*r.ExpectIndex))
		}
		result, err := store.Put(ctx, r.Key, []byte(r.Value), options...)
		return object{"index": result.Index, "created": result.Created}, err
	case "remove":
		var options []dtkv.RemoveOption
		if r.Recursive {
			options = append(options, dtkv.Recursive)
		}
		existed, err := store.Remove(ctx, r.Key, options...)
		return object{"existed": existed}, err
	case "mkdir":
		return object{}, store.Mkdir(ctx, r.Key, dtkv.CreateParents)
	case "cas":
		swapped, err := store.CompareAndSet(ctx, r.Key, raw(r.Expect), raw(r.New))
		return object{"swapped": swapped}, err
	case "list":
		nodes, options := []object{}, []dtkv.ListOption{dtkv.PageSize(r.PageSize)}
		if r.Recursive {
			options = append(options, dtkv.Recursive)
		}
		for found, err := range store.List(ctx, r.Key, options...) {
			if err != nil {
				return nil, err
			}
			nodes = append(nodes, node(&found))
		}
		return object{"nodes": nodes}, nil
	case "batch_put":
		items := each(r.Items, func(pair [2]string) dtkv.Item { return dtkv.Item{Key: pair[0], Value: []byte(pair[1])} })
		return codes(store.BatchPut(ctx, items, dtkv.CreateParents))
	case "batch_remove":
		return codes(store.BatchRemove(ctx, r.Keys))
	case "batch_get":
		nodes, err := store.BatchGet(ctx, r.Keys)
		return object{"nodes": each(nodes, node)}, err
	case "txn":
		result, err := store.Txn(ctx, dtkv.Txn{If: each(r.If, condition), Then: each(r.Then, op), Else: each(r.Else, op)})
		return object{"succeeded": result.Succeeded, "nodes": each(result.Nodes, node)}, err
	}
	return r.coordinate(ctx, store)
}

func (r request) coordinate(ctx context.Context, store *dtkv.Store) (object, error) {
	switch r.Op {
	case "register":
		registration, err := store.Register(ctx, r.Key, []byte(r.Value), ms(r.TTLMs))
		if err != nil {
			return nil, err
		}
		return r.made(handle{close: registration.Close, lost: registration.Lost()})
	case "lock":
		if r.WaitMs == nil {
			return r.granted(store.Lock(ctx, r.Key, ms(r.TTLMs)))
		}
		if *r.WaitMs == 0 {
			return r.granted(store.TryLock(ctx, r.Key, ms(r.TTLMs)))
		}
		ctx, cancel := context.WithTimeoutCause(ctx, ms(*r.WaitMs), errGaveUp)
		defer cancel()
		return r.granted(store.Lock(ctx, r.Key, ms(r.TTLMs)))
	case "elect":
		return r.granted(store.Elect(ctx, r.Key, []byte(r.Value), ms(r.TTLMs)))
	case "leader":
		found, err := store.Leader(ctx, r.Key)
		return leader(found), err
	case "observe":
		return push(r, store.Observe, leader)
	case "watch":
		return push(r, store.Watch, event)
	case "cache":
		cache, err := store.Cache(ctx, r.Key)
		if err != nil {
			return nil, err
		}
		return r.made(handle{close: cache.Close, cache: cache})
	}
	return nil, fmt.Errorf("unknown op %q", r.Op)
}

var errGaveUp = errors.New("wait_ms has passed")

func (r request) granted(lock *dtkv.Lock, err error) (object, error) {
	if errors.Is(err, dtkv.ErrLocked) || errors.Is(err, errGaveUp) {
		return object{"token": nil}, nil
	}
	if err != nil {
		return nil, err
	}
	handles.Store(r.ID, handle{close: lock.Close, guard: lock.Guard(), lost: lock.Context().Done()})
	return object{"token": lock.Token()}, nil
}

func push[T any](r request, open func(context.Context, string) iter.Seq2[T, error], convert func(T) object) (object, error) {
	ctx, cancel := context.WithCancelCause(context.Background())
	go func() {
		for item, err := range open(ctx, r.Key) {
			if err == nil {
				r.send("event", convert(item))
			} else if !errors.Is(err, dtkv.ErrClosed) {
				r.send("event", describe(err))
			}
		}
	}()
	return r.made(handle{close: func() error { cancel(dtkv.ErrClosed); return nil }})
}

func (r request) made(h handle) (object, error) {
	handles.Store(r.ID, h)
	return object{}, nil
}

func find(id int) handle {
	h, _ := handles.Load(id)
	return h.(handle)
}

func ms(count int) time.Duration { return time.Duration(count) * time.Millisecond }
