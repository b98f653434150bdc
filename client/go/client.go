// Package dtkv is the client of DtKV, a replicated key-value store.
//
// [Connect] returns a [Client], which returns a [Store] for each keyspace or group. Calls are retried until they
// succeed or time out, and each write is applied at most once. All types are safe for concurrent use.
package dtkv

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

// Version is the release of DtKV that this library belongs to.
const Version = "0.27.0"

// A group forgets an idle client's session after an hour, and would then apply a retried write twice.
const timeoutMax = 30 * time.Minute

// Config holds the options of a client. All fields are optional.
type Config struct {
	// Addresses are the host:port of nodes or of a load balancer. The client uses the first, and moves to the next
	// after a failure. The prefix http:// turns TLS off, and https:// insists on it. Default: the comma-separated
	// DTKV_ENDPOINTS, or else 127.0.0.1:9332.
	Addresses []string
	// Credentials is a directory with ca.crt, tls.crt, tls.key and token, or some of them. The client moves to renewed
	// files by itself. Default: DTKV_CREDENTIALS, or else /var/run/secrets/dtkv if it exists.
	Credentials string
	// Timeout limits each request with all its retries, up to 30 minutes. A context can shorten it. Default: 10 s.
	Timeout time.Duration
	// Gzip compresses requests.
	Gzip bool
	// Label is a name that readers see beside the client's registrations and locks.
	Label string
	// Logger gets retries at the debug level, and trouble in the background as warnings. Default: [slog.Default].
	Logger *slog.Logger
	// Secrets provides the credentials instead of a directory. The client calls it every 10 s while it is in use, and for
	// each new connection. Calls wait for it, so it must return at once. After an error, the previous credentials stay.
	Secrets func() (Secrets, error)
	// DialOptions apply to each gRPC connection, after the client's own: for example interceptors, or a dialer.
	DialOptions []grpc.DialOption
}

// Client is a connection to one cluster. Share it in the whole process.
type Client struct {
	config        Config
	links         *links
	ownerPrefix   []byte
	defaultTarget target

	life    context.Context // Ends when Close begins.
	end     context.CancelCauseFunc
	workers sync.WaitGroup

	mu     sync.Mutex
	stores map[target]*Store
}

// Connect returns a client once a node has accepted its credentials. The context limits only this call.
func Connect(ctx context.Context, config Config) (*Client, error) {
	o := op{name: "connect"}
	c := &Client{config: config.withDefaults(), stores: map[target]*Store{}}
	if config.Timeout < 0 || config.Timeout > timeoutMax {
		return nil, o.error(ErrInvalidArgument, fmt.Sprintf("Timeout is %v, it must be 0 to %v", config.Timeout, timeoutMax))
	}
	if config.Secrets != nil && config.Credentials != "" {
		return nil, o.error(ErrInvalidArgument, "Credentials and Secrets are both set; leave one out")
	}
	var err error
	if c.defaultTarget, err = targetFromEnv(); err == nil {
		c.links, err = newLinks(c.config)
	}
	if err != nil {
		return nil, o.error(ErrInvalidArgument, err.Error())
	}
	caller := &pb.WhoAmIResponse{}
	if err := (route{client: c}).call(ctx, o, pb.Admin_WhoAmI_FullMethodName, &pb.WhoAmIRequest{}, caller, nil); err != nil {
		c.links.close()
		return nil, err
	}
	c.ownerPrefix = caller.OwnerPrefix
	c.life, c.end = context.WithCancelCause(context.Background())
	return c, nil
}

func (c Config) withDefaults() Config {
	if len(c.Addresses) == 0 {
		c.Addresses = strings.Split(cmp.Or(os.Getenv("DTKV_ADDRESS"), os.Getenv("DTKV_ENDPOINTS"), "127.0.0.1:9332"), ",")
	}
	if c.Credentials = cmp.Or(c.Credentials, os.Getenv("DTKV_CREDENTIALS")); c.Credentials == "" {
		if _, err := os.Stat(defaultCredentials); err == nil {
			c.Credentials = defaultCredentials
		}
	}
	c.Timeout = cmp.Or(c.Timeout, 10*time.Second)
	c.Logger = cmp.Or(c.Logger, slog.Default())
	return c
}

func targetFromEnv() (target, error) {
	if keyspace := os.Getenv("DTKV_KEYSPACE"); keyspace != "" {
		return target{named: true, keyspace: keyspace}, nil
	}
	text := os.Getenv("DTKV_GROUP")
	if text == "" {
		return target{isUnset: true}, nil
	}
	group, err := strconv.ParseUint(text, 10, 32)
	if err != nil {
		return target{}, fmt.Errorf("DTKV_GROUP must be the number of a group: %w", err)
	}
	return target{group: uint32(group)}, nil
}

// Keyspace returns the keyspace of this name. Calls fail with [ErrKeyspaceNotFound] while it does not exist.
func (c *Client) Keyspace(name string) *Store { return c.store(target{named: true, keyspace: name}) }

// Group returns a numbered group.
func (c *Client) Group(id uint32) *Store { return c.store(target{group: id}) }

// DefaultStore returns the keyspace DTKV_KEYSPACE, or else the group DTKV_GROUP. If neither is set, its calls fail
// with [ErrInvalidArgument] before they are sent.
func (c *Client) DefaultStore() *Store { return c.store(c.defaultTarget) }

func (c *Client) store(t target) *Store {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stores[t] == nil {
		c.stores[t] = &Store{
			route:   route{client: c, target: t},
			session: newSession(c.ownerPrefix),
			spares:  make(chan *session, sparesMax),
		}
	}
	return c.stores[t]
}

// Close releases the client's locks and registrations, and ends its watches and calls. What it cannot release
// within the timeout is logged and left to expire, so it always returns nil.
func (c *Client) Close() error {
	c.mu.Lock()
	c.end(ErrClosed)
	c.mu.Unlock()
	c.workers.Wait()
	c.links.close()
	return nil
}

// spawn starts a goroutine that Close waits for.
func (c *Client) spawn(o op, work func()) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.life.Err() != nil {
		return o.wrap(ErrClosed)
	}
	c.workers.Go(work)
	return nil
}
