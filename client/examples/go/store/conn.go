package store

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"

	pb "dtkv.dev/examples/dtkvv1"
)

const (
	attemptTimeout = 3 * time.Second
	retryTimeout   = time.Minute
)

// conn is a connection that names the keyspace of each call, and retries unary calls.
type conn struct {
	*grpc.ClientConn
	keyspace string
}

func dial(address string) (*grpc.ClientConn, error) {
	return newClient(address,
		// Saves a DNS query for every connection.
		grpc.WithDisableServiceConfig(),
		// Pings end a watch whose node has vanished.
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: 10 * time.Second, Timeout: attemptTimeout}))
}

func (c *conn) inKeyspace(ctx context.Context) context.Context {
	if c.keyspace == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, "dtkv-keyspace", c.keyspace)
}

// NewStream opens every watch of the generated client.
func (c *conn) NewStream(
	ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption,
) (grpc.ClientStream, error) {
	return c.ClientConn.NewStream(c.inKeyspace(ctx), desc, method, opts...)
}

// Invoke makes every unary call of the generated client. If it fails, the outcome of a write is unknown.
func (c *conn) Invoke(ctx context.Context, method string, request, reply any, opts ...grpc.CallOption) error {
	ctx, cancel := context.WithTimeout(c.inKeyspace(ctx), retryTimeout)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
		err := c.ClientConn.Invoke(attempt, method, request, reply, opts...)
		cancel()
		if err == nil {
			return nil
		}
		if write, ok := request.(interface{ GetSession() *pb.Session }); ok {
			if write.GetSession().GetSequence() == 0 {
				return describe(err) // A retry could apply the write twice.
			}
			write.GetSession().Retry = true
		}
		if err := c.Recover(ctx, err); err != nil {
			return err
		}
	}
}

// Recover prepares the next attempt, or returns an error if it cannot succeed.
func (c *conn) Recover(ctx context.Context, cause error) error {
	if !isTransient(cause) {
		return describe(cause)
	}
	pause := time.Duration(50+rand.Uint32N(200)+failureOf(cause).GetRetryAfterMs()) * time.Millisecond
	if err := Sleep(ctx, pause); err != nil {
		return fmt.Errorf("%w after %w", err, cause)
	}
	log.Print("retrying after ", describe(cause))
	// A Service chooses a node for each connection, so only a new one gets away from a broken node.
	next, err := dial(c.Target())
	if err != nil {
		return err
	}
	old := c.ClientConn
	c.ClientConn = next
	return old.Close()
}

// Sleep returns early, with an error, if the context ends.
func Sleep(ctx context.Context, duration time.Duration) error {
	select {
	case <-ctx.Done():
	case <-time.After(duration):
	}
	return ctx.Err()
}
