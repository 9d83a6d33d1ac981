package azure

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/policy"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/container"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/exchange"
)

var _ store.Store = (*Store)(nil)

// Options say where objects are and how hard to try.
type Options struct {
	Container string
	Prefix    string // of all keys, without "/" at either end; may be empty
	Account   string // default that of the environment
	Endpoint  string // URL of the account's blob service; default that of the environment, or Azure's

	// Attempts is how often a request is sent before its error is returned.
	// Default 6, which takes about 10 s with the waits between.
	Attempts int
	// MaxBackoff bounds the wait before a request is repeated. Default 5 s.
	MaxBackoff time.Duration
	// Timeout is how long a request may stand still, without a byte sent or
	// received. Default 60 s.
	Timeout time.Duration
	// PartSize is the size of an object's blocks, and of the largest object that is
	// put as one. Default 16 MiB; more for objects that would have more than 50,000 blocks.
	PartSize int64

	Observer store.Observer // may be nil
}

const maxBlocks = 50_000

func (o Options) withDefaults() Options {
	o.Attempts = cmp.Or(o.Attempts, exchange.Attempts)
	o.MaxBackoff = cmp.Or(o.MaxBackoff, exchange.MaxBackoff)
	o.Timeout = cmp.Or(o.Timeout, exchange.Timeout)
	o.PartSize = cmp.Or(o.PartSize, exchange.PartSize)
	return o
}

// Validate returns what is wrong with the options, if anything is.
func (o Options) Validate() error {
	strange := func(r rune) bool { return r != '-' && r != '$' && (r < '0' || r > '9') && (r < 'a' || r > 'z') }
	switch {
	case o.Container == "" || strings.IndexFunc(o.Container, strange) >= 0:
		return fmt.Errorf("container %q: lower-case letters, digits and hyphens are possible", o.Container)
	case strings.IndexFunc(o.Account, strange) >= 0:
		return fmt.Errorf("account %q: lower-case letters and digits are possible", o.Account)
	case o.Prefix != "" && store.CheckKey(o.Prefix) != nil:
		return fmt.Errorf("prefix %q: letters, digits and . _ - in parts separated by single slashes are possible", o.Prefix)
	case o.Attempts < 0 || o.Timeout < 0 || o.MaxBackoff < 0 || o.PartSize < 0:
		return errors.New("attempts, times and sizes cannot be negative")
	}
	return nil
}

// Store keeps objects in one container.
type Store struct {
	client  *container.Client
	options Options
	// starts is what an answer has shown: that lists begin where they are told to. Flat ones,
	// and those with folders.
	starts [2]atomic.Bool
}

// New returns a store. It reads the environment, and asks nothing of the service yet.
func New(o Options) (*Store, error) {
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("open Azure Blob Storage: %w", err)
	}
	o = o.withDefaults()
	access, err := o.access(os.Getenv)
	if err != nil {
		return nil, fmt.Errorf("open Azure Blob Storage: %w", err)
	}
	client, err := access.client(o.Container, &container.ClientOptions{ClientOptions: azcore.ClientOptions{
		Retry:           retries(o),
		Transport:       &exchange.Client{Next: direct{transport()}, Kind: kindOf, Timeout: o.Timeout, Observer: o.Observer},
		PerCallPolicies: []policy.Policy{lists{}},
	}})
	if err != nil {
		return nil, fmt.Errorf("open Azure Blob Storage: %w", err)
	}
	return &Store{client: client, options: o}, nil
}

// retries repeats what may go well later, by the service's own list of statuses. It waits as long
// as the service says; where that is more than the bound, the error is returned.
func retries(o Options) policy.RetryOptions {
	r := policy.RetryOptions{MaxRetries: int32(o.Attempts - 1), RetryDelay: 300 * time.Millisecond,
		MaxRetryDelay: o.MaxBackoff}
	if o.Attempts == 1 {
		r.MaxRetries = -1 // 0 means the SDK's default
	}
	return r
}

// transport is as the SDK's, without compression, which would hide how long an answer is. Certificates are
// those of the system, or of SSL_CERT_FILE.
func transport() *http.Transport {
	return &http.Transport{
		Proxy: http.ProxyFromEnvironment, MaxIdleConnsPerHost: 16, IdleConnTimeout: 90 * time.Second,
		TLSHandshakeTimeout: 10 * time.Second, ExpectContinueTimeout: time.Second, DisableCompression: true,
	}
}

// direct sends requests without what [http.Client] adds: it follows no redirects, and puts no URL, which may
// have a signature in it, into errors.
type direct struct{ http.RoundTripper }

// Do implements [exchange.Doer].
func (d direct) Do(r *http.Request) (*http.Response, error) { return d.RoundTrip(r) }

// kindOf names a request as it is billed.
func kindOf(r *http.Request) store.Kind {
	switch r.Method {
	case http.MethodGet:
		if r.URL.Query().Get("comp") == "list" {
			return store.KindList
		}
		return store.KindGet
	case http.MethodHead:
		return store.KindHead
	case http.MethodDelete:
		return store.KindDelete
	}
	return store.KindPut
}

// URL implements [store.Store].
func (s *Store) URL() string {
	u := url.URL{Scheme: "az", Host: s.options.Container, Path: "/" + s.options.Prefix}
	u.RawQuery = store.Query(map[string]string{"account": s.options.Account, "endpoint": s.options.Endpoint})
	return u.String()
}

// Directory implements [store.Store].
func (s *Store) Directory() bool { return false }

// name is a key with the archive's prefix.
func (s *Store) name(key string) string {
	if s.options.Prefix == "" {
		return key
	}
	return s.options.Prefix + "/" + key
}
