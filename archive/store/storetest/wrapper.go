package storetest

import (
	"context"
	"testing"

	"github.com/lsnode/lsnode/archive/internal/unconditional"
	"github.com/lsnode/lsnode/archive/store"
)

// capable is a store with every capability.
type capable struct{ *store.Memory }

func (capable) Current(context.Context, string) (bool, error)   { return true, nil }
func (capable) Encrypted(context.Context, string) (bool, error) { return true, nil }
func (capable) URL() string                                     { return "s3://bucket?" + unconditional.Parameter + "=false" }

func has[C any](s store.Store) bool {
	_, ok := store.FindCapability[C](s)
	return ok
}

// Wrapper checks that the wrapper W hides no capability of the store that it wraps. A test in package store
// requires a call of the form Wrapper[W] for every wrapper in the module, and a row here for every capability.
func Wrapper[W store.Store](t *testing.T, wrap func(store.Store) W) {
	t.Helper()
	inner := capable{store.NewMemory(nil)}
	wrapped := store.Store(wrap(inner))
	if _, ok := store.FindCapability[capable](wrapped); !ok {
		t.Errorf("%T does not unwrap to the store that it wraps", wrapped)
	}
	for name, found := range map[string]func(store.Store) bool{
		"Recipients":       has[store.Recipients],
		"Decryption":       has[store.Decryption],
		"unconditional.Is": unconditional.Is,
	} {
		if !found(wrapped) {
			t.Errorf("%T hides %s", wrapped, name)
		}
	}
}
