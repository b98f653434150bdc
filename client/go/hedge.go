package dtkv

import (
	"context"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/proto"
)

const (
	hedgeDelay = time.Second
	// This close to its deadline, a renewal has few hedges left, and all of them could reach the node that hangs. So
	// each is sent twice.
	doublingTime = 5 * time.Second
	// A client with this many open streams doubles no hedge. If its link is slow, the copies would take the streams
	// that other renewals need.
	doublingStreamsMax = 24
)

func isHedgeDoubled(timeLeft time.Duration, openStreams int) bool {
	return timeLeft <= doublingTime && openStreams < doublingStreamsMax
}

// hedger sends renewals as hedged requests. A proxy may choose a node for each call, and a TTL has time for only two
// attempts in a row, so one hanging node would often cost a lock.
//
// It is only for requests that cannot create anything, because a hedge may arrive after the release.
type hedger struct {
	isOverloaded atomic.Bool // A node has answered OVERLOADED since the last success.
	hasFailed    atomic.Bool // The first attempt of a call has failed, or lost to a hedge. The owner resets this.
}

// reply is the response to one of the requests.
type reply struct {
	response proto.Message
	sent     time.Time
	isRetry  bool
}

// call is like [Store.read], but sends a hedge after each second in which an attempt gets no answer. It takes the
// first response, and returns when the request for that one was sent.
func (h *hedger) call(ctx context.Context, r route, o op, method string, request proto.Message, response answer) (time.Time, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var first atomic.Pointer[reply]
	var hasSent atomic.Bool
	responseType := response.ProtoReflect().Type()
	send := func(attemptCtx context.Context, timeout time.Duration) *Error {
		own := &reply{response: responseType.New().Interface(), sent: time.Now(), isRetry: hasSent.Swap(true)}
		e := r.attempt(attemptCtx, timeout, o, method, request, own.response)
		if e == nil {
			first.CompareAndSwap(nil, own)
			cancel()
		} else if e.Code == errOverloaded {
			h.isOverloaded.Store(true)
		}
		return e
	}
	err := r.retry(ctx, o, request, nil, func(attemptCtx context.Context, timeout time.Duration) *Error {
		// A hedge uses the call's context, so it outlives the attempt that started it.
		stop := h.start(ctx, r.client.links, func() { send(ctx, timeout) })
		defer stop()
		return send(attemptCtx, timeout)
	})
	winner := first.Load()
	if winner == nil || winner.isRetry {
		h.hasFailed.Store(true)
	}
	if winner == nil {
		return time.Time{}, err
	}
	h.isOverloaded.Store(false)
	proto.Merge(response, winner.response)
	return winner.sent, o.check(response.GetCode())
}

// start runs hedge once a second, each time in a new goroutine, until stop is called or a node is overloaded. Near the
// deadline of ctx, it may run two at a time.
func (h *hedger) start(ctx context.Context, ls *links, hedge func()) (stop func()) {
	deadline, hasDeadline := ctx.Deadline()
	ctx, stop = context.WithCancel(ctx)
	go func() {
		for sleep(ctx, hedgeDelay) && !h.isOverloaded.Load() {
			if hasDeadline && isHedgeDoubled(time.Until(deadline), ls.openStreams()) {
				go hedge()
			}
			go hedge()
		}
	}()
	return stop
}
