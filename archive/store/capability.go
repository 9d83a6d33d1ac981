// This file lists the optional methods of an archive's store, and finds them behind wrappers.
//
// A wrapper that embeds store.Store hides every method outside that interface. So each wrapper has the method
//
//	Unwrap() store.Store
//
// and callers use [FindCapability] instead of a type assertion. A capability only reports on the store, because a call bypasses
// the wrappers.

package store

import "context"

// Recipients is implemented by a store that encrypts its objects.
type Recipients interface {
	// Current reports whether the folder with the given manifest key is encrypted for exactly the recipients
	// (public keys) that are configured now.
	Current(ctx context.Context, manifest string) (bool, error)
}

// Decryption is implemented by a store that reads both encrypted and plain objects.
type Decryption interface {
	// Encrypted reports whether the folder with the given manifest key is encrypted.
	Encrypted(ctx context.Context, manifest string) (bool, error)
}

// FindCapability returns the outermost store that implements C, among s and the stores that it wraps, as [errors.As] does for
// errors. S is store.Store, which this layer cannot import.
func FindCapability[C, S any](s S) (C, bool) {
	for {
		if found, ok := any(s).(C); ok {
			return found, true
		}
		wrapper, ok := any(s).(interface{ Unwrap() S })
		if !ok {
			var none C
			return none, false
		}
		s = wrapper.Unwrap()
	}
}
