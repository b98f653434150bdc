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
	// After a timeout, an attempt gets one second per this many bytes of its request. That is enough at 1 Mbit/s.
	requestBytesPerSecond = 80_000
	// A longer key might exceed the size limit of gRPC metadata once it is escaped. The calls of its owner then carry
	// no partition header, and go to all shards.
	partitionBytesMax = 2048
)

// target is a keyspace if it is named, and a group otherwise.
type target struct {
	named    bool
	keyspace string
	group    uint32
	isUnset  bool // The default store, if no variable names one.
}

const unsetTarget = "no keyspace or group is named; set DTKV_KEYSPACE, or DTKV_GROUP for a numbered group " +
	"(up to 0.26.0, the default was group 1)"

// route says where calls go.
type route struct {
	target
	client    *Client
	partition string // If set, the calls of an owner go only to the shard of this key.
	// If set, a watch continues without the shards that fail.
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

// call retries a request until the store answers. numbered is the session that deduplicates a write, or nil if the
// request is idempotent.
func (r route) call(ctx context.Context, o op, method string, request, response proto.Message, numbered *pb.Session) error {
	return r.retry(ctx, o, request, numbered, func(ctx context.Context, timeout time.Duration) *Error {
		return r.attempt(ctx, timeout, o, method, request, response)
	})
}

// retry repeats attempt with backoff until it succeeds, fails permanently, or the call's deadline passes. It chooses
// the timeout of each attempt.
func (r route) retry(ctx context.Context, o op, request proto.Message, numbered *pb.Session, attempt func(context.Context, time.Duration) *Error) error {
	if r.isUnset {
		return o.error(ErrInvalidArgument, unsetTarget)
	}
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
	attemptTimeout := min(max(time.Until(deadline)/3, attemptMin), attemptMax)
	var last *Error
	for failures, misses := 0, 0; ; failures++ {
		began := time.Now()
		e := attempt(ctx, attemptTimeout)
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
		// Keep the previous error if the deadline cut this attempt short, because the previous one is more informative.
		if last == nil || !e.transient || time.Now().Before(deadline) {
			last = e
		}
		// A definite failure of this attempt says nothing about an earlier one.
		last.Unknown = numbered.GetRetry()
		if !e.transient {
			return last
		}
		if time.Since(began) >= attemptTimeout {
			// Grow the timeout, so that a large request on a slow network eventually gets through.
			attemptTimeout = max(attemptTimeout+attemptTimeout/2, attemptMin+time.Duration(size/requestBytesPerSecond)*time.Second)
		}
		if !sleep(ctx, e.retryAfter+backoff(failures)) {
			last.cause = whyDone(ctx)
			last.Message += fmt.Sprintf("; gave up: %v", last.cause)
			return last
		}
		r.client.config.Logger.Debug("dtkv: retrying", "error", e.Error())
	}
}

func (r route) attempt(ctx context.Context, timeout time.Duration, o op, method string, request, response any) *Error {
	ls := r.client.links
	l, ctx, err := ls.acquire(ctx, 0, r.headers())
	if err != nil {
		return o.wrap(err)
	}
	defer ls.release(l, 0)
	deadline, _ := ctx.Deadline()
	isLast := time.Until(deadline) <= timeout
	ctx, cancel := context.WithTimeout(ctx, timeout)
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
		// Neither overload nor short deadlines of callers may cause a storm of new connections.
		ls.failed(l, attemptMax)
	case isLate:
		ls.timedOut(l)
	default:
		ls.failed(l, 0)
	}
	return e
}

// silentStreams counts the consecutive streams that have timed out. On a slow link, a large response looks like
// silence, so each timeout doubles that of the next stream.
type silentStreams int

func (p silentStreams) stretch(limit time.Duration) time.Duration {
	return limit << min(p, doublingsMax)
}

// stream passes the responses of one stream to handle. It returns nil when handle returns false.
func stream[R any, P interface {
	*R
	GetProgressIntervalMs() uint32
}](ctx context.Context, r route, o op, method string, request any, p *silentStreams, handle func(P) bool) error {
	if r.isUnset {
		return o.error(ErrInvalidArgument, unsetTarget)
	}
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
			ls.failed(l, attemptMax) // A lock's waiter cancels its stream before the stream's own timeout.
		}
		return o.wrap(whyDone(ctx))
	}
	e := o.failure(err, l.name, false, ls.isServed(method))
	if streamCtx.Err() != nil {
		*p++
		e.Message = "no answer from " + l.name + " in time"
	}
	// If a stream has worked, the error that ends it may concern only its node, so retry. If the error is permanent,
	// the next stream fails at once.
	e.Unknown = false
	e.transient = e.Code != "" && opened || e.transient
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
	// The cause may be the error of another call. Its code and outcome must not be mistaken for those of this call.
	_, hasCode := errors.AsType[Code](cause)
	if hasCode || errors.Is(cause, ErrDidNotHappen) || errors.Is(cause, ErrOutcomeUnknown) || errors.Is(cause, ctx.Err()) {
		return ctx.Err()
	}
	return fmt.Errorf("%w: %w", ctx.Err(), cause)
}
