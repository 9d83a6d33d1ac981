package s3

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/aws/ratelimit"
	"github.com/aws/aws-sdk-go-v2/aws/retry"
	awshttp "github.com/aws/aws-sdk-go-v2/aws/transport/http"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/exchange"
)

var _ store.Store = (*Store)(nil)

// Options say where objects are and how hard to try.
type Options struct {
	Bucket   string
	Prefix   string // of all keys, without "/" at either end; may be empty
	Endpoint string // URL; default Amazon's, or that of AWS_ENDPOINT_URL_S3
	Region   string // default that of the environment, or else us-east-1
	// PathStyle says that the bucket is in the path, not in the name of the host; always so with an endpoint of the
	// environment
	PathStyle bool

	// Attempts is how often a request is sent before its error is returned.
	// Default 6, which takes about 10 s with the waits between.
	Attempts int
	// MaxBackoff bounds the wait before a request is repeated. Default 5 s.
	MaxBackoff time.Duration
	// Timeout is how long a request may stand still, without a byte sent or
	// received. Default 60 s.
	Timeout time.Duration
	// PartSize is the size of an object's parts, and of the largest object that is
	// put as one. Default and least: 16 MiB, more for objects that would have more
	// than 10,000 parts. Servers refuse parts below 5 MiB.
	PartSize int64

	// Own tells whether a key is one that only users of this store put: others may share
	// the bucket, and their unfinished uploads are left alone. Nil: none is.
	Own func(key string) bool

	Observer store.Observer // may be nil
}

const (
	defaultRegion = "us-east-1"
	minPart       = 5 << 20
	maxParts      = 10_000
	// cleanup bounds what is done after a failure.
	cleanup = 30 * time.Second
)

func (o Options) withDefaults() Options {
	o.Attempts = cmp.Or(o.Attempts, exchange.Attempts)
	o.MaxBackoff = cmp.Or(o.MaxBackoff, exchange.MaxBackoff)
	o.Timeout = cmp.Or(o.Timeout, exchange.Timeout)
	o.PartSize = cmp.Or(o.PartSize, exchange.PartSize)
	return o
}

// Validate returns what is wrong with the options, if anything is.
func (o Options) Validate() error {
	switch {
	case o.Bucket == "" || strings.ContainsAny(o.Bucket, "/ "):
		return fmt.Errorf("bucket %q: not a name of a bucket", o.Bucket)
	case o.Prefix != "" && store.CheckKey(o.Prefix) != nil:
		return fmt.Errorf("prefix %q: letters, digits and . _ - in parts separated by single slashes are possible", o.Prefix)
	case o.Attempts < 0 || o.Timeout < 0 || o.MaxBackoff < 0:
		return errors.New("attempts and times cannot be negative")
	case o.PartSize != 0 && o.PartSize < minPart:
		return fmt.Errorf("parts of %d bytes: at least %d", o.PartSize, minPart)
	}
	return nil
}

// Store keeps objects in one bucket.
type Store struct {
	client  *s3.Client
	options Options
	sweep   sync.Once // of uploads that were never completed
	etags   etags
	google  *google
}

// New returns a store. It reads the environment and the files of the AWS SDK, and
// asks nothing of the server yet.
func New(ctx context.Context, o Options) (*Store, error) {
	if err := o.Validate(); err != nil {
		return nil, fmt.Errorf("open S3: %w", err)
	}
	o = o.withDefaults()
	load := func(ctx context.Context) (aws.Config, error) {
		return config.LoadDefaultConfig(ctx,
			// An empty region here is the one of the environment.
			config.WithRegion(o.Region),
			config.WithDefaultRegion(defaultRegion),
			// Without one the SDK makes it later, and only where AWS_CA_BUNDLE is set here.
			config.WithHTTPClient(awshttp.NewBuildableClient()),
			config.WithRetryer(func() aws.Retryer { return retryer(o) }),
		)
	}
	cfg, err := load(ctx)
	if err != nil {
		return nil, fmt.Errorf("open S3: read configuration of AWS: %w", err)
	}
	keys := &keys{load: load, source: cfg.Credentials}
	cfg.Credentials = keys
	google := &google{}
	cfg.HTTPClient = &exchange.Client{Next: cfg.HTTPClient, Kind: kindOf, Answered: google.answered, Timeout: o.Timeout,
		Observer: o.Observer}
	client := s3.NewFromConfig(cfg, func(so *s3.Options) {
		// A server that is named in the environment is as little Amazon's as one in the options.
		so.UsePathStyle = o.PathStyle || o.Endpoint == "" && so.BaseEndpoint != nil
		if o.Endpoint != "" {
			so.BaseEndpoint = aws.String(o.Endpoint)
		}
		google.at(aws.ToString(so.BaseEndpoint))
		so.HTTPSignerV4 = &signer{google: google, named: so.BaseEndpoint != nil}
		so.APIOptions = append(so.APIOptions, keys.install)
		so.RequestChecksumCalculation = aws.RequestChecksumCalculationWhenRequired
		so.ResponseChecksumValidation = aws.ResponseChecksumValidationWhenRequired
	})
	return &Store{client: client, options: o, google: google}, nil
}

// retryer repeats what the SDK repeats, and requests that the server could not order
// among others at the same time, or has too many of: the status says so, the codes differ. It waits as
// long as the server says, within its bound. How often depends
// on the request alone: a budget shared by all requests, which the SDK has otherwise,
// would be used up by an outage.
func retryer(o Options) aws.Retryer {
	return retry.NewStandard(func(ro *retry.StandardOptions) {
		ro.MaxAttempts = o.Attempts
		ro.MaxBackoff = o.MaxBackoff
		usual := retry.NewExponentialJitterBackoff(o.MaxBackoff)
		ro.Backoff = retry.BackoffDelayerFunc(func(attempt int, err error) (time.Duration, error) {
			wait, backoffErr := usual.BackoffDelay(attempt, err)
			return max(wait, min(retryAfter(err), o.MaxBackoff)), backoffErr
		})
		ro.RateLimiter = ratelimit.None
		ro.Retryables = append(ro.Retryables,
			retry.RetryableHTTPStatusCode{Codes: map[int]struct{}{http.StatusConflict: {}, http.StatusTooManyRequests: {}}},
			retry.RetryableErrorCode{Codes: map[string]struct{}{"SlowDown": {}}})
	})
}

// URL implements [store.Store].
func (s *Store) URL() string {
	u := url.URL{Scheme: "s3", Host: s.options.Bucket, Path: "/" + s.options.Prefix}
	u.RawQuery = store.Query(map[string]string{"endpoint": s.options.Endpoint, "region": s.options.Region})
	return u.String()
}

// Directory implements [store.Store].
func (s *Store) Directory() bool { return false }

// name is a key with the archive's prefix.
func (s *Store) name(key string) *string {
	if s.options.Prefix == "" {
		return aws.String(key)
	}
	return aws.String(s.options.Prefix + "/" + key)
}

func (s *Store) bucket() *string { return aws.String(s.options.Bucket) }
