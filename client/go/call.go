package dtkv

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/url"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

const (
	// The first attempt gets a third of the call's time, within these bounds.
	attemptMin, attemptMax = 500 * time.Millisecond, 3 * time.Second
	firstResponseTimeout   = 5 * time.Second
	doublingsMax           = 3
	requestBytesMax        = 5 << 20
	// After a timeout, attempts get a second for so many bytes. That leaves room at 1 Mbit/s.
	requestBytesPerSecond = 80_000
	// Encoded, a longer key might exceed the limit of metadata. The calls of its owner go to all shards.
	partitionBytesMax = 2048
)

// target is a keyspace if it is named, and a group otherwise.
type target struct {
	named    bool
	keyspace string
	group    uint32
}

// route says where calls go.
type route struct {
	target
	client    *Client
	partition string // If set, the calls of an owner go only to the shard of this key.
	// A watch goes on without the shards that fail.
	allowsMissing bool
	writeReason   string
}

func (r route) headers() metadata.MD {
	headers := metadata.MD{}
	if r.writeReason != "" {
		headers.Set("dtkv-reason", url.PathEscape(r.writeReason))
	}
	if r.named {
		// Valid names stay as they are, and the node explains what is wrong with the others.
		headers.Set("dtkv-keyspace", url.PathEscape(r.keyspace))
		if r.partition != "" && len(r.partition) <= partitionBytesMax {
			headers.Set("dtkv-partition", url.PathEscape(r.partition))
		}
		if r.allowsMissing {
			headers.Set("dtkv-missing-shards", "allow")
		}
	}
	return headers
}

// call sends a request until the store answers. numbered is its session, or nil if it is harmless to repeat.
func (r route) call(ctx context.Context, o op, method string, request, response proto.Message, numbered *pb.Session) error {
	return r.retry(ctx, o, request, numbered, func(ctx context.Context, timeout time.Duration) *Error {
		return r.attempt(ctx, timeout, o, method, request, response)
	})
}

// retry makes attempts until one succeeds or fails for good, or the call's time is over. It gives each its timeout.
func (r route) retry(ctx context.Context, o op, request proto.Message, numbered *pb.Session, attempt func(context.Context, time.Duration) *Error) error {
	size := proto.Size(request)
	if size > requestBytesMax {
		return o.error(ErrInvalidArgument, fmt.Sprintf("the request has %d bytes, the limit is 5 MiB, and 1 MiB for a value", size))
	}
	if ctx.Err() != nil {
		return o.wrap(whyDone(ctx))
	}
	ctx, cancel := context.WithTimeout(ctx, r.client.config.Timeout)
	defer cancel()
	deadline, _ := ctx.Deadline()
	patience := min(max(time.Until(deadline)/3, attemptMin), attemptMax)
	var last *Error
	for failures, misses := 0, 0; ; failures++ {
		began := time.Now()
		e := attempt(ctx, patience)
		if e == nil {
			return nil
		}
		if e.Unknown && numbered != nil {
			numbered.Retry = true
		}
		if e.Code == errGroupNotFound && r.client.links.asksAnother(misses) {
			// The node may be empty, because it has not joined yet.
			last = e
			misses++
			continue
		}
		// An attempt that the deadline has cut short says less than the one before it.
		if last == nil || !e.transient || time.Now().Before(deadline) {
			last = e
		}
		// A definite failure of this attempt says nothing about an earlier one.
		last.Unknown = numbered.GetRetry()
		if !e.transient {
			return last
		}
		if time.Since(began) >= patience {
			// A large message on a slow network must get through in the end.
			patience = max(patience+patience/2, attemptMin+time.Duration(size/requestBytesPerSecond)*time.Second)
		}
		if !sleep(ctx, e.retryAfter+backoff(failures)) {
			last.cause = whyDone(ctx)
			last.Message += fmt.Sprintf("; gave up: %v", last.cause)
			return last
		}
		r.client.config.Logger.Debug("dtkv: retrying", "error", e.Error())
	}
}

func (r route) attempt(ctx context.Context, patience time.Duration, o op, method string, request, response any) *Error {
	ls := r.client.links
	l, ctx, err := ls.acquire(ctx, 0, r.headers())
	if err != nil {
		return o.wrap(err)
	}
	defer ls.release(l, 0)
	deadline, _ := ctx.Deadline()
	isLast := time.Until(deadline) <= patience
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var header metadata.MD
	var reached peer.Peer // Stays empty if the request has never got a stream.
	if err = l.conn.Invoke(ctx, method, request, response, grpc.Header(&header), grpc.Peer(&reached)); err == nil {
		ls.succeeded(l, method, header)
		return nil
	}
	e := o.failure(err, l.name, reached.Addr != nil, ls.isServed(method))
	// The node may notice the deadline first, and then answers or cancels the stream.
	isLate := status.Code(err) == codes.DeadlineExceeded || errors.Is(ctx.Err(), context.DeadlineExceeded)
	switch {
	case e.Code == errInternal || e.nodeIsFull:
		ls.failed(l, 0)
	case e.Code == errGroupNotFound:
		ls.missed(l)
	case !e.transient:
	case e.Code == errOverloaded || errors.Is(ctx.Err(), context.Canceled) || isLate && isLast:
		// Neither load nor impatient callers may cause a storm of new connections.
		ls.failed(l, attemptMax)
	case isLate:
		ls.timedOut(l)
	default:
		ls.failed(l, 0)
	}
	return e
}

// patience counts the streams in a row that have fallen silent. On a narrow link, a large response looks like silence,
// so each of them doubles the time that the next one gets.
type patience int

func (p patience) stretch(limit time.Duration) time.Duration { return limit << min(p, doublingsMax) }

// stream passes the responses of one stream to handle. It returns nil when handle returns false.
func stream[R any, P interface {
	*R
	GetProgressIntervalMs() uint32
}](ctx context.Context, r route, o op, method string, request any, p *patience, handle func(P) bool) error {
	ls := r.client.links
	// The node does not get the caller's deadline, because it would report it as a failure.
	l, streamCtx, err := ls.acquire(context.WithoutCancel(ctx), 1, r.headers())
	if err != nil {
		return o.wrap(err)
	}
	defer ls.release(l, 1)
	streamCtx, cancel := until(streamCtx, ctx)
	defer cancel()
	silence := time.AfterFunc(p.stretch(firstResponseTimeout), cancel)
	defer silence.Stop()
	s, err := l.conn.NewStream(streamCtx, &grpc.StreamDesc{ServerStreams: true}, method)
	if err == nil {
		err = s.SendMsg(request)
	}
	opened := false
	for err == nil {
		response := P(new(R))
		if err = s.RecvMsg(response); err != nil {
			break
		}
		if !opened {
			header, _ := s.Header() // It has come before the response.
			ls.succeeded(l, method, header)
		}
		opened = true
		silence.Stop() // A slow reader is not a dead stream.
		if !handle(response) {
			return nil
		}
		silence.Reset(p.stretch(2*time.Duration(response.GetProgressIntervalMs())*time.Millisecond + time.Second))
	}
	if ctx.Err() != nil {
		if !opened {
			ls.failed(l, attemptMax) // The waiters of a lock give up before a stream counts as silent.
		}
		return o.wrap(whyDone(ctx))
	}
	e := o.failure(err, l.name, false, ls.isServed(method))
	if streamCtx.Err() != nil {
		*p++
		e.Message = "no answer from " + l.name + " in time"
	}
	// Whatever ends a stream that has worked may concern only its node. If not, the next one fails at once.
	e.Unknown, e.transient = false, e.Code != "" && opened || e.transient
	if e.transient || e.Code == errInternal || e.Code == errGroupNotFound {
		ls.failed(l, 0)
	}
	return e
}

// backoff returns a random pause that grows from about 25 ms to about 800 ms.
func backoff(failures int) time.Duration {
	mean := 25 * time.Millisecond << min(failures, 5)
	return mean/2 + rand.N(mean)
}

// sleep reports whether the context is still alive after the pause.
func sleep(ctx context.Context, pause time.Duration) bool {
	select {
	case <-ctx.Done():
	case <-time.After(pause):
	}
	return ctx.Err() == nil
}

// until returns a child of ctx that also ends with other.
func until(ctx, other context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(other, func() { cancel(context.Cause(other)) })
	return ctx, func() { stop(); cancel(nil) }
}

// whyDone returns an error that matches both the error and the cause of a context that has ended.
func whyDone(ctx context.Context) error {
	cause := context.Cause(ctx)
	// The cause may be the error of another call, whose code and outcome must not pass for those of this one.
	_, hasCode := errors.AsType[Code](cause)
	if hasCode || errors.Is(cause, ErrDidNotHappen) || errors.Is(cause, ErrOutcomeUnknown) || errors.Is(cause, ctx.Err()) {
		return ctx.Err()
	}
	return fmt.Errorf("%w: %w", ctx.Err(), cause)
}
