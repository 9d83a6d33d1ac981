package s3

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"
)

// credentialReloader picks up rotated credentials. The SDK alone would miss
// them, because it reads its files only once. When the server rejects a request's credentials, the reloader
// reads the credentials again. If they have changed, the request is retried.
type credentialReloader struct {
	source   *keySource
	renewing chan struct{} // admits one call of renew, and is held across requests
	renewal  atomic.Int64  // number of times that renew has changed the credentials
	last     time.Time     // time of the last change; guarded by renewing
}

// renewEvery is the minimum interval between switches to new credentials.
//
// A rejected request is retried whenever new credentials are available, and an IAM role can supply new ones
// every time. The interval keeps a forbidden request from being retried over and over.
const renewEvery = time.Minute

// renew tries to get new credentials after the server has rejected a request, and reports whether the request
// should be retried. The renewal argument identifies the credentials that the request used.
//
// If another request has already replaced those credentials, renew returns true immediately. Otherwise it
// reloads the credentials and reports whether they changed. It switches credentials at most once per
// renewEvery.
func (k *credentialReloader) renew(ctx context.Context, renewal int64) bool {
	select {
	case k.renewing <- struct{}{}:
		defer func() { <-k.renewing }()
	case <-ctx.Done():
		return false
	}
	if k.renewal.Load() != renewal {
		return true
	}
	if time.Since(k.last) < renewEvery || !k.source.reload(ctx) {
		return false
	}
	k.renewal.Add(1)
	k.last = time.Now()
	return true
}

// install adds middleware that inspects every attempt of a request for rejected credentials.
func (k *credentialReloader) install(stack *middleware.Stack) error {
	return stack.Finalize.Insert(middleware.FinalizeMiddlewareFunc("RenewCredentials", k.attempt), "Retry",
		middleware.After)
}

func (k *credentialReloader) attempt(ctx context.Context, in middleware.FinalizeInput,
	next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
	renewal := k.renewal.Load()
	out, metadata, err := next.HandleFinalize(ctx, in)
	if r, ok := in.Request.(*smithyhttp.Request); err == nil || !ok || !isCredentialsError(r.Method, err) {
		return out, metadata, err
	}
	if k.renew(ctx, renewal) {
		return out, metadata, &outdatedError{err}
	}
	return out, metadata, explainLitestreamKey(err, k.source.last())
}

// isCredentialsError reports whether err may be caused by the credentials. Status 400 counts for HEAD
// requests, because their responses have no body with a more specific error code.
func isCredentialsError(method string, err error) bool {
	s := status(err)
	return s == http.StatusUnauthorized || s == http.StatusForbidden || deniedCodes[code(err)] || method == http.MethodHead &&
		s == http.StatusBadRequest
}

// retryDenied prevents the retry of a request whose credentials were rejected and are unchanged. The SDK would
// retry an expired token with backoff, which only delays the error.
func retryDenied(err error) aws.Ternary {
	if _, renewed := errors.AsType[*outdatedError](err); !renewed && deniedCodes[code(err)] {
		return aws.FalseTernary
	}
	return aws.UnknownTernary
}

// outdatedError marks a rejection of credentials that have since been replaced.
type outdatedError struct{ error }

// Unwrap returns the server's error.
func (e *outdatedError) Unwrap() error { return e.error }

// RetryableError makes the SDK retry the request.
func (e *outdatedError) RetryableError() bool { return true }
