package azure_test

import (
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/azure"
	"github.com/lsnode/lsnode/archive/store/azure/azuretest"
	"github.com/lsnode/lsnode/archive/store/storetest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// TestMain clears the Azure environment variables and sets the fake server's credentials, so that the host's
// settings cannot direct a test to a real service. It trusts the test TLS certificate through SSL_CERT_FILE, as
// a user would.
func TestMain(m *testing.M) { os.Exit(run(m)) }

func run(m *testing.M) int {
	for _, pair := range os.Environ() {
		name, _, _ := strings.Cut(pair, "=")
		switch family, _, _ := strings.Cut(name, "_"); family {
		case "AZURE", "IDENTITY", "IMDS", "MSI", "MSAL":
			os.Unsetenv(name)
		}
	}
	os.Setenv("AZURE_STORAGE_ACCOUNT", azuretest.Account)
	os.Setenv("AZURE_STORAGE_KEY", azuretest.Key)
	dir, err := os.MkdirTemp("", "azure-*")
	if err != nil {
		panic(err)
	}
	defer os.RemoveAll(dir)
	tls := httptest.NewTLSServer(nil)
	defer tls.Close()
	file := filepath.Join(dir, "ca.pem")
	if err := os.WriteFile(file, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: tls.Certificate().Raw}), 0o600); err != nil {
		panic(err)
	}
	os.Setenv("SSL_CERT_FILE", file)
	return m.Run()
}

// serve starts a server for h and returns the account's endpoint.
func serve(t *testing.T, h http.Handler) string {
	t.Helper()
	s := httptest.NewServer(h)
	t.Cleanup(s.Close)
	return s.URL + "/" + azuretest.Account
}

// partSize is the block size used in tests.
const partSize = 100_000

var prefixes atomic.Int64

// options returns options for an empty store with short backoff.
func options(endpoint string) azure.Options {
	return azure.Options{
		Container: azuretest.Container, Prefix: fmt.Sprintf("p%d/q", prefixes.Add(1)), Endpoint: endpoint,
		MaxBackoff: 10 * time.Millisecond, PartSize: partSize,
	}
}

func open(t *testing.T, o azure.Options) *azure.Store {
	t.Helper()
	s, err := azure.New(o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestConformance(t *testing.T) {
	testenv.Extended(t, "is slow")
	for name, fake := range map[string]*azuretest.Server{"Now": azuretest.New(), "Before2026": azuretest.New()} {
		fake.Old, fake.Page = name != "Now", 1000
		t.Run(name, func(t *testing.T) {
			endpoint := serve(t, fake)
			storetest.Run(t, func(t *testing.T) (first, second store.Store) {
				o := options(endpoint)
				return open(t, o), open(t, o)
			}, storetest.Options{Large: 5*partSize + 12345})
		})
	}
}

// TestTryOut checks that the store's self-tests detect broken conditional writes. store.Check catches a server
// that ignores the conditions. store.CheckRace also catches one that evaluates them too early.
func TestTryOut(t *testing.T) {
	for conditions, want := range map[azuretest.Conditions][2]bool{
		azuretest.Enforced: {true, true}, azuretest.Early: {true, false}, azuretest.Ignored: {false, false},
	} {
		fake := azuretest.New()
		fake.Conditions = conditions
		s := open(t, options(serve(t, fake)))
		for i, err := range []error{store.Check(t.Context(), s), store.CheckRace(t.Context(), s)} {
			if (err == nil) != want[i] || err != nil && !strings.Contains(err.Error(), store.ErrUnconditional.Error()) {
				t.Errorf("conditions %d, check %d: %v", conditions, i, err)
			}
		}
	}
}
