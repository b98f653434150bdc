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
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	dtkv "dtkv.dev/dtkv.git/client/go"
)

type object = map[string]any

type request struct {
	ID, On                                      int
	Guard                                       *int
	Op, Key, Value, Path, Keyspace, Credentials string
	Reason, Cursor                              string
	Addresses, Keys                             []string
	Items                                       [][2]string
	Expect, New                                 *string
	Group                                       uint32
	Gzip, Recursive, Report                     bool
	If, Then, Else                              []request

	AtIndex     *uint64 `json:"at_index"`
	AtMs        *int64  `json:"at_ms"`
	CountCalls  bool    `json:"count_calls"`
	FromIndex   *uint64 `json:"from_index"`
	InMemory    bool    `json:"in_memory"`
	AllowEmpty  bool    `json:"allow_empty"`
	ExpectIndex *uint64 `json:"expect_index"`
	UpdateIndex *uint64 `json:"update_index"`
	PageSize    uint32  `json:"page_size"`
	TimeoutMs   int     `json:"timeout_ms"`
	TTLMs       int     `json:"ttl_ms"`
	WaitMs      *int    `json:"wait_ms"`
}

// handle is an object that an earlier request created, such as a client, a cache or a lock.
type handle struct {
	close func() error
	store *dtkv.Store
	cache *dtkv.Cache
	guard dtkv.Guard
	lost  <-chan struct{}
	set   func(context.Context, []byte) error
	calls *atomic.Int64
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
		return r.connect(ctx)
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
		behind := find(r.On).cache.Behind()
		for key, value := range find(r.On).cache.Snapshot() {
			values[key] = text(value)
		}
		return object{"values": values, "behind": behind != nil}, nil
	case "set":
		return object{}, find(r.On).set(ctx, []byte(r.Value))
	case "calls":
		return object{"count": find(r.On).calls.Load()}, nil
	case "path":
		key := dtkv.PathToKey(r.Path, "/")
		return object{"key": key, "path": dtkv.KeyToPath(key, "/")}, nil
	}
	store := find(r.On).store.WithReason(r.Reason)
	if r.Guard != nil {
		store = store.Guarded(find(*r.Guard).guard)
	}
	if r.AllowEmpty {
		store = store.WithEmptyValues()
	}
	return r.onKeys(ctx, store)
}

func (r request) connect(ctx context.Context) (object, error) {
	config := dtkv.Config{Addresses: r.Addresses, Credentials: r.Credentials, Timeout: ms(r.TimeoutMs), Gzip: r.Gzip}
	if r.InMemory {
		read := func(name string) []byte {
			data, _ := os.ReadFile(filepath.Join(r.Credentials, name)) // Each file is optional.
			return data
		}
		secrets := dtkv.Secrets{CA: read("ca.crt"), Cert: read("tls.crt"), Key: read("tls.key"), Token: string(read("token"))}
		config.Credentials, config.Secrets = "", func() (dtkv.Secrets, error) { return secrets, nil }
	}
	calls := new(atomic.Int64)
	if r.CountCalls {
		count := func(ctx context.Context, method string, in, out any, conn *grpc.ClientConn, next grpc.UnaryInvoker, options ...grpc.CallOption) error {
			calls.Add(1)
			return next(ctx, method, in, out, conn, options...)
		}
		config.DialOptions = []grpc.DialOption{grpc.WithChainUnaryInterceptor(count)}
	}
	client, err := dtkv.Connect(ctx, config)
	if err != nil {
		return nil, err
	}
	store := client.Group(r.Group)
	if r.Keyspace != "" {
		store = client.Keyspace(r.Keyspace)
	}
	return r.made(handle{close: client.Close, store: store, calls: calls})
}

func (r request) moment() (moment dtkv.Moment, isPast bool) {
	if r.AtIndex != nil {
		return dtkv.AtIndex(*r.AtIndex), true
	}
	if r.AtMs != nil {
		return dtkv.AtTime(time.UnixMilli(*r.AtMs)), true
	}
	return moment, false
}

func (r request) get(ctx context.Context, store *dtkv.Store) (dtkv.Node, error) {
	if moment, isPast := r.moment(); isPast {
		return store.GetAt(ctx, r.Key, moment)
	}
	return store.Get(ctx, r.Key)
}

func (r request) list(ctx context.Context, store *dtkv.Store) iter.Seq2[dtkv.Node, error] {
	if moment, isPast := r.moment(); isPast {
		return store.ListAt(ctx, r.Key, moment, r.listOptions()...)
	}
	return store.List(ctx, r.Key, r.listOptions()...)
}

func (r request) listOptions() []dtkv.ListOption {
	if r.Recursive {
		return []dtkv.ListOption{dtkv.PageSize(r.PageSize), dtkv.Recursive}
	}
	return []dtkv.ListOption{dtkv.PageSize(r.PageSize)}
}

func (r request) onKeys(ctx context.Context, store *dtkv.Store) (object, error) {
	switch r.Op {
	case "get":
		found, err := r.get(ctx, store)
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
		nodes, err := collect(r.list(ctx, store), func(n dtkv.Node) object { return node(&n) })
		return object{"nodes": nodes}, err
	case "history":
		changes, err := collect(store.History(ctx, r.Key, r.listOptions()...), change)
		return object{"changes": changes}, err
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
		return r.made(handle{close: registration.Close, lost: registration.Lost(), set: registration.Set})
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
		cursor := dtkv.Cursor(r.Cursor)
		if r.FromIndex != nil {
			cursor = dtkv.CursorAt(*r.FromIndex)
		}
		watch := func(ctx context.Context, key string) iter.Seq2[dtkv.Event, error] {
			return store.WatchFrom(ctx, key, cursor)
		}
		return push(r, watch, event)
	case "cache":
		cache, err := store.Cache(ctx, r.Key)
		if err != nil {
			return nil, err
		}
		if r.Report {
			go r.report(ctx, cache)
		}
		return r.made(handle{close: cache.Close, cache: cache})
	}
	return nil, fmt.Errorf("unknown op %q", r.Op)
}

func (r request) report(ctx context.Context, cache *dtkv.Cache) {
	for range cache.Changes(ctx) {
		snapshot, distinct := cache.Snapshot(), map[string]bool{}
		for _, value := range snapshot {
			distinct[string(value)] = true
		}
		r.send("event", object{"count": len(snapshot), "distinct": len(distinct)})
	}
}

var errGaveUp = errors.New("wait_ms has passed")

func (r request) granted(lock *dtkv.Lock, err error) (object, error) {
	if errors.Is(err, dtkv.ErrLocked) || errors.Is(err, errGaveUp) {
		return object{"token": nil}, nil
	}
	if err != nil {
		return nil, err
	}
	handles.Store(r.ID, handle{close: lock.Close, guard: lock.Guard(), lost: lock.Context().Done(), set: lock.Proclaim})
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
