package dtkv

import (
	"context"
	"crypto/tls"
	"fmt"
	"net/url"
	"os"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"

	pb "dtkv.dev/dtkv.git/client/go/dtkvv1"
)

const (
	clusterHeader    = "dtkv-cluster-id"
	restoredHeader   = "dtkv-restored-from"
	rereadInterval   = 10 * time.Second
	responseBytesMax = 32 << 20
	// Further watches get another connection, so that they never use up the streams that calls need.
	watchesPerLink = 64
)

// link is one gRPC connection. Its mutable fields are guarded by the mutex of links.
type link struct {
	conn           *grpc.ClientConn
	endpoint       endpoint
	name           string // For errors.
	users, watches int
	worked         time.Time // When it was opened, or has last answered.
	hasAnswered    bool
}

// links is the connection pool. A load balancer chooses a node per connection, so only a new connection gets away from
// a broken node. The old connection stays open until its last call has ended.
type links struct {
	config Config

	mu        sync.Mutex
	endpoints []endpoint // The first one is dialed next.
	current   *link
	overflow  []*link         // Further links to the current address, for watches beyond watchesPerLink.
	open      map[*link]bool  // Nil once the client is closed.
	silent    int             // The number of consecutive links that timed out without any answer.
	gaveUpAt  time.Time       // When a call last found its group on none of the nodes that it asked.
	served    map[string]bool // The gRPC methods that the nodes are known to have.
	headers   metadata.MD
	secrets   secrets
	tls       *tls.Config
	readAt    time.Time
}

func newLinks(config Config) (*links, error) {
	endpoints, err := parseEndpoints(config.Addresses)
	if err != nil {
		return nil, err
	}
	ls := &links{config: config, endpoints: endpoints, open: map[*link]bool{}}
	// Every release has the renewal methods. Mark them now, so that even the first renewal is retried after a proxy's
	// 404.
	ls.served = map[string]bool{pb.Kv_UpdateTtl_FullMethodName: true, pb.Kv_UpdateLease_FullMethodName: true}
	host, _ := os.Hostname()                    // Without it, the node shows the IP address.
	label := fmt.Sprintf("%.80s", config.Label) // Nodes keep no more, and limit the metadata.
	ls.headers = metadata.Pairs("dtkv-host", url.PathEscape(host), "dtkv-owner-name", url.PathEscape(label))
	return ls, ls.readCredentials()
}

// openStreams counts the calls and watches on all links.
func (ls *links) openStreams() int {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	streams := 0
	for l := range ls.open {
		streams += l.users
	}
	return streams
}

func (ls *links) readCredentials() error {
	ls.readAt = time.Now()
	next, config, err := ls.secrets.renew(ls.config)
	if err != nil {
		return err
	}
	for _, e := range ls.endpoints {
		if err := e.check(config != nil, next.token != ""); err != nil {
			return err
		}
	}
	if next.token != "" {
		ls.headers.Set("authorization", "Bearer "+next.token)
	}
	if next != ls.secrets {
		ls.secrets, ls.tls = next, config
		ls.retire()
	}
	return nil
}

// acquire returns a link to release later, and a context with the metadata of the call. watches is 0 or 1.
func (ls *links) acquire(ctx context.Context, watches int, headers metadata.MD) (*link, context.Context, error) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.open == nil {
		return nil, nil, ErrClosed
	}
	if ls.current == nil || time.Since(ls.readAt) > rereadInterval {
		if err := ls.readCredentials(); err != nil {
			ls.config.Logger.Warn("dtkv: keeping the previous credentials", "error", err)
		}
	}
	l, err := ls.choose(watches)
	if err != nil {
		return nil, nil, err
	}
	l.users++
	l.watches += watches
	return l, metadata.NewOutgoingContext(ctx, metadata.Join(ls.headers, headers)), nil
}

func (ls *links) choose(watches int) (l *link, err error) {
	if ls.current == nil {
		next := ls.endpoints[0]
		ls.endpoints = append(ls.endpoints[1:], next)
		ls.current, err = ls.dial(next)
		return ls.current, err
	}
	hasCapacity := func(l *link) bool { return l.watches+watches <= watchesPerLink }
	if hasCapacity(ls.current) {
		return ls.current, nil
	}
	if i := slices.IndexFunc(ls.overflow, hasCapacity); i >= 0 {
		return ls.overflow[i], nil
	}
	if l, err = ls.dial(ls.current.endpoint); err == nil {
		ls.overflow = append(ls.overflow, l)
	}
	return l, err
}

// dial does not wait for the network.
func (ls *links) dial(e endpoint) (*link, error) {
	transport, name := insecure.NewCredentials(), e.address+" (without TLS; if it needs TLS, provide credentials)"
	if ls.tls != nil && !e.plaintext {
		transport, name = credentials.NewTLS(ls.tls), e.address
	}
	options := []grpc.CallOption{grpc.MaxCallRecvMsgSize(responseBytesMax)}
	if ls.config.Gzip {
		options = append(options, grpc.UseCompressor(gzip.Name))
	}
	own := []grpc.DialOption{
		grpc.WithTransportCredentials(transport),
		grpc.WithDefaultCallOptions(options...),
		grpc.WithUserAgent("dtkv-go/" + Version),
		grpc.WithDisableServiceConfig(),
		// A name with several addresses must not always lead to the same node.
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"pick_first": {"shuffleAddressList": true}}]}`),
	}
	conn, err := grpc.NewClient("dns:///"+e.address, append(own, ls.config.DialOptions...)...)
	if err != nil {
		return nil, err
	}
	l := &link{conn: conn, endpoint: e, name: name, worked: time.Now()}
	ls.open[l] = true
	return l, nil
}

func (ls *links) release(l *link, watches int) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l.users--
	l.watches -= watches
	ls.closeIfUnused(l)
}

// succeeded records an answer. It also pins the client to the first cluster that answers, so that nodes of other
// clusters refuse the client. The pin moves only to a cluster that was restored from the pinned one.
func (ls *links) succeeded(l *link, method string, header metadata.MD) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l.worked, l.hasAnswered, ls.silent = time.Now(), true, 0
	ls.served[method] = true
	if own := ls.headers[clusterHeader]; own == nil || slices.Equal(own, header[restoredHeader]) {
		ls.headers.Set(clusterHeader, header[clusterHeader]...)
	}
}

func (ls *links) isServed(method string) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return ls.served[method]
}

// failed gives later calls a new connection, unless this one has worked within the grace period.
func (ls *links) failed(l *link, grace time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	ls.leave(l, grace)
}

// timedOut is like failed, but each consecutive link that has never answered gets a longer grace period. With a long
// RTT, a handshake takes longer than one attempt.
func (ls *links) timedOut(l *link) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l.hasAnswered {
		ls.leave(l, 0)
	} else if ls.leave(l, min(time.Duration(ls.silent)*time.Second, attemptMax)) {
		ls.silent++
	}
}

// missed leaves a node that does not know a group. It stays if other nodes have just said so too: the group id is then
// probably wrong, and must not cause a storm of new connections.
func (ls *links) missed(l *link) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if time.Since(ls.gaveUpAt) >= attemptMax {
		ls.leave(l, 0)
	}
}

// asksAnother reports whether a call should try another node, after this many nodes did not know its group.
func (ls *links) asksAnother(misses int) bool {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if misses == ls.missesMax() {
		ls.gaveUpAt = time.Now()
	}
	return time.Since(ls.gaveUpAt) >= attemptMax
}

// missesMax is more than the number of addresses, because each may lead to several nodes.
func (ls *links) missesMax() int { return len(ls.config.Addresses) + 3 }

// leave stops handing out a link, unless the link has worked within the grace period. It reports whether it retired the
// current link.
func (ls *links) leave(l *link, grace time.Duration) bool {
	if time.Since(l.worked) < grace {
		return false
	}
	if l != ls.current {
		ls.dropOverflow(l)
		return false
	}
	ls.retire()
	return true
}

func (ls *links) dropOverflow(l *link) {
	ls.overflow = slices.DeleteFunc(ls.overflow, func(other *link) bool { return other == l })
}

func (ls *links) retire() {
	if old := ls.current; old != nil {
		ls.current, ls.overflow = nil, nil
		ls.closeIfUnused(old)
	}
}

func (ls *links) closeIfUnused(l *link) {
	if l != ls.current && l.users == 0 && ls.open[l] {
		ls.dropOverflow(l)
		delete(ls.open, l)
		go l.conn.Close() // It takes seconds if the peer does not read.
	}
}

func (ls *links) close() {
	ls.mu.Lock()
	open := ls.open
	ls.open = nil
	ls.mu.Unlock()
	for l := range open {
		l.conn.Close()
	}
}
