package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	pb "dtkv.dev/examples/dtkvv1"
)

var (
	// directory has ca.crt and maybe a token. Without it, connections are plaintext.
	directory = os.Getenv("DTKV_CREDENTIALS")
	tokenFile = filepath.Join(directory, "token")
)

func hasToken() bool {
	_, err := os.Stat(tokenFile)
	return directory != "" && !errors.Is(err, os.ErrNotExist)
}

// bearer reads the token for each call, because Kubernetes replaces it while the program runs.
type bearer struct{}

func (bearer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	token, err := os.ReadFile(tokenFile)
	return map[string]string{"authorization": "Bearer " + strings.TrimSpace(string(token))}, err
}

func (bearer) RequireTransportSecurity() bool { return true }

// newClient is grpc.NewClient with the credentials.
func newClient(address string, opts ...grpc.DialOption) (*grpc.ClientConn, error) {
	transport := insecure.NewCredentials()
	if directory != "" {
		var err error
		if transport, err = credentials.NewClientTLSFromFile(filepath.Join(directory, "ca.crt"), ""); err != nil {
			return nil, fmt.Errorf("DTKV_CREDENTIALS: %w", err)
		}
	}
	if hasToken() {
		opts = append(opts, grpc.WithPerRPCCredentials(bearer{}))
	}
	return grpc.NewClient(address, append(opts, grpc.WithTransportCredentials(transport))...)
}

// newClientID returns a random UUID. With a token, it begins with the prefix that ties it to our identity.
func newClientID(ctx context.Context, c *conn) ([16]byte, error) {
	var id [16]byte
	rand.Read(id[:])
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80 // Version 4, and the variant.
	if !hasToken() {
		return id, nil
	}
	caller, err := pb.NewAdminClient(c).WhoAmI(ctx, &pb.WhoAmIRequest{})
	copy(id[:], caller.GetOwnerPrefix())
	return id, err
}
