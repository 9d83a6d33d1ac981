package api

import "errors"

// ErrRevoked is the cause with which a request's context is canceled when the request's token is rotated or
// removed.
var ErrRevoked = errors.New("the token of this request was rotated or removed; repeat the request with a valid token")
