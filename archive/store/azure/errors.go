package azure

import (
	"encoding/xml"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strings"

	"github.com/Azure/azure-sdk-for-go/sdk/azcore"
	"github.com/Azure/azure-sdk-for-go/sdk/azcore/runtime"
	"github.com/Azure/azure-sdk-for-go/sdk/storage/azblob/bloberror"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/httpstore"
	"github.com/lsnode/lsnode/archive/store/internal/parts"
)

// responseError formats a service error on one line. The SDK's own message takes about twenty lines.
type responseError struct{ *azcore.ResponseError }

// Error implements error.
func (e responseError) Error() string {
	text := fmt.Sprintf("status %d %s", e.StatusCode, e.ErrorCode)
	if e.RawResponse == nil {
		return text
	}
	var errorBody struct{ Message string }
	if body, err := runtime.Payload(e.RawResponse); err == nil && xml.Unmarshal(body, &errorBody) == nil && errorBody.Message != "" {
		// Keep only the first line; the rest holds the request ID and time.
		message, _, _ := strings.Cut(errorBody.Message, "\n")
		text += ": " + message
	}
	return text
}

// Unwrap returns the SDK's error.
func (e responseError) Unwrap() error { return e.ResponseError }

// code returns the service's error code for err, or "".
func code(err error) bloberror.Code {
	if response, ok := errors.AsType[*azcore.ResponseError](err); ok {
		return bloberror.Code(response.ErrorCode)
	}
	return ""
}

// blobImmutableDueToLegalHold is an error code for which the SDK has no constant.
const blobImmutableDueToLegalHold bloberror.Code = "BlobImmutableDueToLegalHold"

// deniedHints maps authentication and authorization error codes to advice for the user.
var deniedHints = map[bloberror.Code]string{
	bloberror.AuthenticationFailed: "the key or the SAS token is wrong or has expired, or this host's clock is wrong",
	bloberror.AuthorizationPermissionMismatch: "grant the identity the role Storage Blob Data Contributor, " +
		"or the SAS token the permissions racwdl",
	bloberror.AuthorizationFailure: "allow this host in the account's network rules",
}

// classify wraps err with the matching error of package store, if there is one.
func (s *Store) classify(err error) error {
	var response *azcore.ResponseError
	if !errors.As(err, &response) {
		if dns := new(net.DNSError); errors.As(err, &dns) && dns.IsNotFound {
			err = fmt.Errorf("%w; check that the storage account exists", err)
		}
		if err == nil || errors.Is(err, store.ErrDenied) {
			return err
		}
		return parts.OutageError{Err: err}
	}
	err = responseError{response}
	switch c := bloberror.Code(response.ErrorCode); c {
	case bloberror.ContainerNotFound:
		return fmt.Errorf("%w: %s: %w", store.ErrNoBucket, s.options.Container, err)
	case bloberror.ConditionNotMet, bloberror.BlobAlreadyExists:
		return fmt.Errorf("%w: %w", store.ErrChanged, err)
	case bloberror.BlobImmutableDueToPolicy, blobImmutableDueToLegalHold:
		return fmt.Errorf("%w: %w", store.ErrDenied, err)
	case bloberror.BlobArchived:
		return fmt.Errorf("%w: %w", store.ErrOffline, err)
	default:
		if hint := deniedHints[c]; hint != "" {
			return fmt.Errorf("%w: %s: %w", store.ErrDenied, hint, err)
		}
	}
	switch response.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden:
		return fmt.Errorf("%w: %w", store.ErrDenied, err)
	case http.StatusNotFound:
		return fmt.Errorf("%w: %w", store.ErrNotFound, err)
	case http.StatusTooManyRequests, http.StatusServiceUnavailable:
		return &store.BusyError{After: httpstore.RetryAfter(response.RawResponse.Header), Err: err}
	}
	if parts.OutageStatus(response.StatusCode) {
		return parts.OutageError{Err: err}
	}
	return err
}

// classifyCreate is classify for a create-only write, where a failed condition means [store.ErrExists].
func (s *Store) classifyCreate(err error) error {
	if c := code(err); c == bloberror.BlobAlreadyExists || c == bloberror.ConditionNotMet {
		return fmt.Errorf("%w: %w", store.ErrExists, s.classify(err))
	}
	return s.classify(err)
}
