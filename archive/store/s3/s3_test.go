package s3_test

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/s3"
	"github.com/lsnode/lsnode/archive/store/storetest"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// server is shared by the tests that need a real S3 server. Each test uses its own key prefix. It is nil in the
// default tier and in the child process of TestCertificateAuthority.
var server *s3server.Server

func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	if os.Getenv(childURL) != "" {
		return m.Run() // This is the child process of TestCertificateAuthority, which uses its parent's server.
	}
	for _, pair := range s3server.Env() {
		name, value, _ := strings.Cut(pair, "=")
		if err := os.Setenv(name, value); err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
	}
	if testenv.Quick() {
		return m.Run() // serverEndpoint skips the tests that need a server.
	}
	dir, err := os.MkdirTemp("", "s3-*")
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer os.RemoveAll(dir)
	binary, err := s3server.Build(context.Background(), "../../..")
	if buildErr = err; err != nil {
		return m.Run()
	}
	if server, err = s3server.Start(context.Background(), binary, dir); err != nil {
		fmt.Fprintln(os.Stderr, err)
		return 1
	}
	defer server.Kill()
	return m.Run()
}

// buildErr is why there is no server, usually because its source cannot be downloaded.
var buildErr error

// serverEndpoint returns the URL of the shared S3 server. If there is none, it skips the test.
func serverEndpoint(t *testing.T) string {
	t.Helper()
	testenv.Extended(t, "compiles an S3 server")
	if buildErr != nil {
		testenv.Missing(t, testenv.Tools, "needs an S3 server: %v", buildErr)
	}
	return server.Endpoint()
}

var prefixes atomic.Int64

// options returns the options for a test store with a new, unused key prefix and a short retry backoff.
func options(endpoint string) s3.Options {
	return s3.Options{
		Bucket: s3server.Bucket, Prefix: fmt.Sprintf("p%d/q", prefixes.Add(1)), Endpoint: endpoint, Region: s3server.Region, PathStyle: true,
		MaxBackoff: 50 * time.Millisecond, PartSize: 5 << 20,
	}
}

func open(t *testing.T, o s3.Options) *s3.Store {
	t.Helper()
	s, err := s3.New(t.Context(), o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestConformance(t *testing.T) {
	storetest.Run(t, func(t *testing.T) (first, second store.Store) {
		o := options(serverEndpoint(t))
		return open(t, o), open(t, o)
	}, storetest.Options{Large: 12<<20 + 12345})
}

// The endpoint can be set through AWS_ENDPOINT_URL_S3 alone, as with other AWS tools.
func TestEndpointOfEnvironment(t *testing.T) {
	t.Setenv("AWS_ENDPOINT_URL_S3", strings.Replace(serverEndpoint(t), "127.0.0.1", "localhost", 1))
	o := options("")
	o.PathStyle = false
	if err := store.Check(t.Context(), open(t, o)); err != nil {
		t.Error(err)
	}
}
