package api

import "errors"

// ErrIsPrimary means that a request need not be forwarded, because this node is the primary.
var ErrIsPrimary = errors.New("this node is the primary")
