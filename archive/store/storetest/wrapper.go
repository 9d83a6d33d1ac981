package storetest

import (
	"context"
	"testing"

	"github.com/lsnode/lsnode/archive/internal/unconditional"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/capability"
)

// capable is a store with every capability.
type capable struct{ *store.Memory }

func (capable) Current(context.Context, string) (bool, error)   { return true, nil }
func (capable) Encrypted(context.Context, string) (bool, error) { return true, nil }
func (capable) URL() string                                     { return "s3://bucket?" + unconditional.Parameter + "=false" }

func has[C any](s store.Store) bool {
	_, ok := capability.Find[C](s)
	return ok
}

// Wrapper checks that the wrapper W hides no capability of the store that it wraps. A test in package capability
// requires a call of the form Wrapper[W] for every wrapper in the module, and a row here for every capability.
func Wrapper[W store.Store](t *testing.T, wrap func(store.Store) W) {
	t.Helper()
	inner := capable{store.NewMemory(nil)}
	wrapped := store.Store(wrap(inner))
	if _, ok := capability.Find[capable](wrapped); !ok {
		t.Errorf("%T does not unwrap to the store that it wraps", wrapped)
	}
	for name, found := range map[string]func(store.Store) bool{
		"Recipients":       has[capability.Recipients],
		"Decryption":       has[capability.Decryption],
		"unconditional.Is": unconditional.Is,
	} {
		if !found(wrapped) {
			t.Errorf("%T hides %s", wrapped, name)
		}
	}
}
