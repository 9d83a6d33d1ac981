package member

import (
	"errors"
	"testing"
)

// An error that wraps two sentinel errors is encoded deterministically for RPC. The decoded error is retryable
// exactly if the original is.
func TestEncodeJoinedErrors(t *testing.T) {
	for _, a := range errorsByCode() {
		for _, b := range errorsByCode() {
			err := errors.Join(a, b)
			first, again := DecodeError(encodeError(err)), DecodeError(encodeError(err))
			if errors.Is(first, a) != errors.Is(again, a) || Retryable(first) != Retryable(err) {
				t.Fatalf("%q is decoded as %#v and as %#v", err, first, again)
			}
		}
	}
}
