package archiver

import (
	"errors"
	"net"

	"github.com/lsnode/lsnode/archive/store"
)

// sameCause reports whether the errors of two jobs tell an operator the same.
func sameCause(a, b error) bool {
	if isOutage(a) && isOutage(b) { // Their texts differ only in the request.
		return true
	}
	return a.Error() == b.Error()
}

// isOutage reports whether a request failed because the store is unreachable or out of service.
func isOutage(err error) bool {
	return errors.Is(err, store.ErrOutage) || errors.As(err, new(*store.BusyError)) || errors.As(err, new(*net.OpError))
}
