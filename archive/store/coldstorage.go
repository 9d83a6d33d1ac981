// This file identifies objects that a store has moved to an offline tier, such as S3 Glacier.

package store

import "errors"

// ErrOffline means that an object exists, but that no retry can read it until an operator restores it.
var ErrOffline = errors.New("the object is in a storage class that cannot be read directly; " +
	"restore it at the provider, and remove the lifecycle rule that moved it")
