package dtkv

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc/resolver"
)

// A resolver whose first load has failed tries again after this time.
const resolverPause = time.Second

// Resolver returns a name resolver for grpc.WithResolvers. The target "dtkv:///services.orders" then stands for the
// values below that directory, such as those of [Store.Register]. Values that are not host:port, such as "draining",
// are left out. The target is a URL, so pass a key with % through url.PathEscape.
//
// The resolver follows the directory with a [Cache], so it keeps the last addresses through an outage of the store.
func (s *Store) Resolver() resolver.Builder { return resolverBuilder{s} }

type resolverBuilder struct{ store *Store }

func (resolverBuilder) Scheme() string { return "dtkv" }

func (b resolverBuilder) Build(target resolver.Target, conn resolver.ClientConn, _ resolver.BuildOptions) (resolver.Resolver, error) {
	if target.URL.Host != "" || target.Endpoint() == "" {
		return nil, fmt.Errorf("dtkv: the target %q must name a directory after three slashes, like dtkv:///services.orders", target.URL.String())
	}
	ctx, cancel := context.WithCancel(context.Background())
	r := &directoryResolver{store: b.store, directory: target.Endpoint(), conn: conn, cancel: cancel}
	go r.run(ctx)
	return r, nil
}

// directoryResolver serves one gRPC channel.
type directoryResolver struct {
	store     *Store
	directory string
	conn      resolver.ClientConn
	cancel    context.CancelFunc
}

// ResolveNow does nothing, because the watch reports every change.
func (*directoryResolver) ResolveNow(resolver.ResolveNowOptions) {}

func (r *directoryResolver) Close() { r.cancel() }

func (r *directoryResolver) run(ctx context.Context) {
	client := r.store.client
	for failures := 0; ; failures++ {
		err := r.follow(ctx)
		if ctx.Err() != nil {
			return
		}
		r.conn.ReportError(err)
		if client.life.Err() != nil {
			client.config.Logger.Warn("dtkv: a resolver keeps its last addresses, because its client is closed", "key", r.directory)
			return
		}
		if failures%refusalsPerWarning == 0 {
			client.config.Logger.Warn("dtkv: a resolver has no addresses, still trying", "error", err)
		}
		sleep(ctx, resolverPause)
	}
}

// follow reports the addresses until the context ends, the first load fails or the client is closed.
func (r *directoryResolver) follow(ctx context.Context) error {
	for cache, err := range r.store.Follow(ctx, r.directory) {
		if err != nil {
			return err
		}
		// An error only asks for another resolution, for example because the list is empty.
		_ = r.conn.UpdateState(resolver.State{Addresses: addressesIn(cache)})
	}
	return nil
}

// addressesIn returns each address once, also if a restarted service has registered beside its predecessor.
func addressesIn(cache *Cache) []resolver.Address {
	var addresses []string
	for _, value := range cache.All() {
		if address := string(value); isHostPort(address) {
			addresses = append(addresses, address)
		}
	}
	slices.Sort(addresses)
	return convert(slices.Compact(addresses), func(address string) resolver.Address { return resolver.Address{Addr: address} })
}
