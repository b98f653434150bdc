package dtkv

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/encoding/gzip"
	"google.golang.org/grpc/metadata"
)

const (
	clusterHeader    = "dtkv-cluster-id"
	restoredHeader   = "dtkv-restored-from"
	rereadInterval   = 10 * time.Second
	responseBytesMax = 32 << 20
	// Further watches get another connection, so that they never use up the streams that calls need.
	watchesPerLink = 64
)

// link is one connection. The mutex of links guards the fields that change.
type link struct {
	conn           *grpc.ClientConn
	name           string // For errors.
	users, watches int
	worked         time.Time
}

// links provides the connection for each attempt. A load balancer chooses a node for each connection, so only a new
// one gets away from a broken node. The old one stays open until its last call has ended.
type links struct {
	config Config

	mu        sync.Mutex
	endpoints []endpoint // The first one is dialed next.
	current   *link
	open      map[*link]bool // Nil once the client is closed.
	headers   metadata.MD
	secrets   secrets
	tls       *tls.Config
	readAt    time.Time
}

type endpoint struct {
	address             string
	plaintext, loopback bool
}

func newLinks(config Config) (*links, error) {
	host, _ := os.Hostname() // Without it, the node shows the IP address.
	ls := &links{config: config, open: map[*link]bool{}}
	ls.headers = metadata.Pairs("dtkv-host", url.PathEscape(host), "dtkv-owner-name", url.PathEscape(config.Label))
	for _, text := range config.Addresses {
		address, plaintext := strings.CutPrefix(strings.TrimSpace(text), "http://")
		host, port, _ := net.SplitHostPort(address)
		if _, err := strconv.ParseUint(port, 10, 16); err != nil || host == "" {
			return nil, fmt.Errorf("the address %q is not host:port, like 127.0.0.1:9332", text)
		}
		ls.endpoints = append(ls.endpoints, endpoint{address, plaintext, host == "localhost" || net.ParseIP(host).IsLoopback()})
	}
	return ls, ls.readCredentials()
}

func (ls *links) readCredentials() error {
	ls.readAt = time.Now()
	if ls.config.Credentials == "" {
		return nil
	}
	next, config, err := ls.secrets.reread(ls.config.Credentials)
	if err != nil {
		return fmt.Errorf("the credentials in %s cannot be used: %w", ls.config.Credentials, err)
	}
	if next.token != "" {
		for _, e := range ls.endpoints {
			if (config == nil || e.plaintext) && !e.loopback {
				return fmt.Errorf("a token is sent to %s only with TLS; provide ca.crt, and do not write http://", e.address)
			}
		}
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
	if ls.current == nil || ls.current.watches+watches > watchesPerLink {
		if err := ls.dial(); err != nil {
			return nil, nil, err
		}
	}
	ls.current.users++
	ls.current.watches += watches
	return ls.current, metadata.NewOutgoingContext(ctx, metadata.Join(ls.headers, headers)), nil
}

// dial replaces the current link. It does not wait for the network.
func (ls *links) dial() error {
	e := ls.endpoints[0]
	ls.endpoints = append(ls.endpoints[1:], e)
	transport, name := insecure.NewCredentials(), e.address+" (without TLS; if it needs TLS, provide credentials)"
	if ls.tls != nil && !e.plaintext {
		transport, name = credentials.NewTLS(ls.tls), e.address
	}
	options := []grpc.CallOption{grpc.MaxCallRecvMsgSize(responseBytesMax)}
	if ls.config.Gzip {
		options = append(options, grpc.UseCompressor(gzip.Name))
	}
	conn, err := grpc.NewClient("dns:///"+e.address,
		grpc.WithTransportCredentials(transport),
		grpc.WithDefaultCallOptions(options...),
		grpc.WithUserAgent("dtkv-go/"+Version),
		grpc.WithDisableServiceConfig(),
		// A name with several addresses must not always lead to the same node.
		grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"pick_first": {"shuffleAddressList": true}}]}`))
	if err != nil {
		return err
	}
	ls.retire()
	ls.current = &link{conn: conn, name: name, worked: time.Now()}
	ls.open[ls.current] = true
	return nil
}

func (ls *links) release(l *link, watches int) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l.users--
	l.watches -= watches
	ls.closeIfUnused(l)
}

// succeeded notes an answer. The client stays with the first cluster that answers, and moves on only to one that was
// restored from it. Nodes of other clusters refuse it.
func (ls *links) succeeded(l *link, header metadata.MD) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	l.worked = time.Now()
	if own := ls.headers[clusterHeader]; own == nil || slices.Equal(own, header[restoredHeader]) {
		ls.headers.Set(clusterHeader, header[clusterHeader]...)
	}
}

// failed gives later calls a new connection, unless this one has worked within the grace period.
func (ls *links) failed(l *link, grace time.Duration) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if l == ls.current && time.Since(l.worked) >= grace {
		ls.retire()
	}
}

func (ls *links) retire() {
	if old := ls.current; old != nil {
		ls.current = nil
		ls.closeIfUnused(old)
	}
}

func (ls *links) closeIfUnused(l *link) {
	if l != ls.current && l.users == 0 && ls.open[l] {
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
