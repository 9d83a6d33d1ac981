package s3

import (
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/aws/smithy-go"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/exchange"
)

// Codes of S3's errors that say more than the status.
const (
	codeNoBucket = "NoSuchBucket"
	codeNoUpload = "NoSuchUpload"
)

// denied are the codes by which servers refuse credentials with a status other
// than 401 and 403.
var denied = map[string]bool{
	"ExpiredToken": true, "InvalidToken": true, "TokenRefreshRequired": true, "InvalidAccessKeyId": true,
	"AuthorizationHeaderMalformed": true,
	"XAdminUserNotFound":           true, // Versity's
}

// status returns the status of the answer that an error comes from, or 0.
func status(err error) int {
	if answer, ok := errors.AsType[*smithyhttp.ResponseError](err); ok {
		return answer.HTTPStatusCode()
	}
	return 0
}

// code returns the server's name of an error, or "".
func code(err error) string {
	if answer, ok := errors.AsType[smithy.APIError](err); ok {
		return answer.ErrorCode()
	}
	return ""
}

// unimplemented tells whether a server says that it does not know a request, or a
// header of it.
func unimplemented(err error) bool {
	return status(err) == http.StatusNotImplemented || code(err) == "NotImplemented"
}

// classify adds what a caller branches on.
func (s *Store) classify(err error) error {
	if err == nil {
		return nil
	}
	wrong := func(sentinel error) error { return fmt.Errorf("%w: %w", sentinel, err) }
	switch {
	case denied[code(err)]:
		return wrong(store.ErrDenied)
	case code(err) == codeNoBucket:
		return fmt.Errorf("%w: %s: %w", store.ErrNoBucket, s.options.Bucket, err)
	}
	if unimplemented(err) {
		return fmt.Errorf("the store can't do this; docs/stores.md names stores that can: %w", err)
	}
	switch status(err) {
	case http.StatusUnauthorized, http.StatusForbidden:
		return wrong(store.ErrDenied)
	case http.StatusNotFound:
		return wrong(store.ErrNotFound)
	case http.StatusMovedPermanently, http.StatusTemporaryRedirect:
		return fmt.Errorf("bucket %s is in another region: add region=… to the URL: %w", s.options.Bucket, err)
	case http.StatusPreconditionFailed:
		return wrong(store.ErrChanged)
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return &store.BusyError{After: retryAfter(err), Err: err}
	}
	return err
}

// retryAfter is how long a server says that it wants to be left alone; 0: it does not.
func retryAfter(err error) time.Duration {
	if answer, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && answer.Response != nil {
		return exchange.RetryAfter(answer.Response.Header)
	}
	return 0
}

// created is classify for a write that must create.
func (s *Store) created(err error) error {
	if status(err) == http.StatusPreconditionFailed {
		return fmt.Errorf("%w: %w", store.ErrExists, err)
	}
	return s.classify(err)
}
