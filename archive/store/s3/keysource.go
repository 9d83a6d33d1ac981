package s3

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go/logging"
	"github.com/aws/smithy-go/middleware"

	"github.com/lsnode/lsnode/archive/store"
)

const (
	// renewalWait is how long a request waits for new keys while the old keys are valid.
	renewalWait = 5 * time.Second
	// renewalLimit is the time after which a renewal is abandoned. The SDK never cancels a renewal, and starts no other
	// meanwhile, so only a reloaded provider can try again.
	renewalLimit = time.Minute
	// renewalPause follows a failed renewal while the old keys are valid.
	renewalPause = 10 * time.Second
	// warnEvery is the minimum interval between warnings about renewals.
	warnEvery = time.Minute
)

// keySource supplies the keys of the SDK's provider, and keeps a renewal that fails or hangs from stopping requests.
// It is safe for concurrent use.
type keySource struct {
	load   func(context.Context) (aws.Config, error) // reads the environment and the SDK's files
	logger *slog.Logger

	mu       sync.Mutex // guards the fields below
	provider aws.CredentialsProvider
	keys     aws.Credentials // the last keys that a provider has returned
	pending  *retrieval      // nil unless a call of provider is in progress
	failed   time.Time       // when the last retrieval failed; zero if it succeeded
	reloaded time.Time       // when a failed provider was last replaced
	warned   time.Time
}

// retrieval is one call of the provider. It usually returns cached keys, because the provider decides when to renew them.
type retrieval struct {
	done chan struct{}
	err  error // valid once done is closed
}

// usable reports whether keys stay valid long enough to wait for a renewal and then send a request.
func usable(keys aws.Credentials) bool {
	expiring := keys.CanExpire && time.Until(keys.Expires) < 2*renewalWait
	return keys.HasKeys() && !expiring
}

// Retrieve implements [aws.CredentialsProvider]. If no credentials are available, the error lists the ways
// to provide them.
func (s *keySource) Retrieve(ctx context.Context) (aws.Credentials, error) {
	old, r := s.begin(ctx)
	if r == nil {
		return old, nil
	}
	var waited <-chan time.Time
	if usable(old) {
		waited = time.After(renewalWait)
	}
	select {
	case <-ctx.Done():
		return aws.Credentials{}, &aws.RequestCanceledError{Err: ctx.Err()}
	case <-waited:
		return old, nil
	case <-r.done:
	}
	keys := s.last()
	if r.err != nil && !usable(keys) {
		return aws.Credentials{}, fmt.Errorf(
			"%w: no credentials (AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, a shared credentials file or a role): %w",
			store.ErrDenied, explainLitestreamKey(r.err, keys))
	}
	return keys, nil
}

// begin returns the last keys, and the retrieval to wait for, if any. While the keys are usable, only the request that
// starts a retrieval waits for it, because the lease of a voting archive is shorter than renewalWait.
func (s *keySource) begin(ctx context.Context) (aws.Credentials, *retrieval) {
	s.mu.Lock()
	defer s.mu.Unlock()
	due := s.keys.CanExpire && s.pending == nil && time.Since(s.failed) >= renewalPause
	if usable(s.keys) && !due {
		return s.keys, nil
	}
	if s.pending == nil {
		s.reloadIfFailedLocked(ctx)
		s.pending = &retrieval{done: make(chan struct{})}
		go s.run(context.WithoutCancel(ctx), s.provider, s.pending) // ends within renewalLimit
	}
	return s.keys, s.pending
}

// reloadIfFailedLocked replaces a provider that has failed, at most once per second. The provider may hang, or a
// credentials file may have appeared.
func (s *keySource) reloadIfFailedLocked(ctx context.Context) {
	if s.failed.IsZero() || time.Since(s.reloaded) < time.Second {
		return
	}
	s.reloaded = time.Now()
	if cfg, err := s.load(ctx); err == nil { // a file may be half written
		s.provider = cfg.Credentials
	}
}

// run performs a retrieval, and records its result unless the provider was replaced meanwhile.
func (s *keySource) run(ctx context.Context, provider aws.CredentialsProvider, r *retrieval) {
	defer close(r.done)
	keys, err := s.fetch(ctx, provider)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pending != r {
		return
	}
	s.pending = nil
	if r.err = err; err != nil {
		s.failed = time.Now()
		return
	}
	s.keys = keys
	s.failed = time.Time{}
}

// fetch requests keys from a provider for at most renewalLimit, and logs the cause of a failure.
func (s *keySource) fetch(ctx context.Context, provider aws.CredentialsProvider) (aws.Credentials, error) {
	limited, cancel := context.WithTimeout(ctx, renewalLimit)
	defer cancel()
	// If a renewal fails, most providers return their old keys, and report the cause only to this logger.
	logger := logging.LoggerFunc(func(_ logging.Classification, format string, args ...any) {
		s.warn(fmt.Sprintf(format, args...))
	})
	keys, err := provider.Retrieve(middleware.SetLogger(limited, logger))
	if ctx.Err() != nil {
		return aws.Credentials{}, ctx.Err()
	}
	if limited.Err() != nil {
		err = fmt.Errorf("the source of the credentials did not respond within %s", renewalLimit)
	}
	if err != nil {
		s.warn(err.Error())
	}
	return keys, err
}

// warn logs a failed renewal. If there have never been keys, the request's own error has the cause instead.
func (s *keySource) warn(cause string) {
	s.mu.Lock()
	due := s.keys.HasKeys() && time.Since(s.warned) >= warnEvery
	if due {
		s.warned = time.Now()
	}
	s.mu.Unlock()
	if due {
		s.logger.Warn("cannot renew the archive's credentials; requests fail once the store rejects the current keys", "error", cause)
	}
}

// last returns the last keys that a provider has returned, which may have expired.
func (s *keySource) last() aws.Credentials {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keys
}

// reload switches to a newly loaded provider if that has other keys, and reports whether it did.
func (s *keySource) reload(ctx context.Context) bool {
	old := s.last()
	cfg, err := s.load(ctx)
	if err != nil {
		return false
	}
	keys, err := s.fetch(ctx, cfg.Credentials)
	same := keys.AccessKeyID == old.AccessKeyID && keys.SecretAccessKey == old.SecretAccessKey && keys.SessionToken == old.SessionToken
	if err != nil || same {
		return false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.provider = cfg.Credentials
	s.keys = keys
	s.pending = nil
	s.failed = time.Time{}
	return true
}
