package sealed_test

import (
	"context"
	"iter"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sealed"
)

// hookedStore calls a hook after each Stat and for each listed object.
type hookedStore struct {
	store.Store
	hook func()
}

func (c hookedStore) Stat(ctx context.Context, key string) (store.Object, error) {
	defer c.hook()
	return c.Store.Stat(ctx, key)
}

func (c hookedStore) List(ctx context.Context, prefix, after string, delimited bool) iter.Seq2[store.Object, error] {
	return func(yield func(store.Object, error) bool) {
		for o, err := range c.Store.List(ctx, prefix, after, delimited) {
			c.hook()
			if !yield(o, err) {
				return
			}
		}
	}
}

// If an object is replaced during a Stat or List call, the call must return the attributes of the new object.
// For the object in this test, each call first fetches the stored attributes and then the encryption header.
// The test replaces the object between the two requests.
func TestReplacedWhileDescribed(t *testing.T) {
	inner, keys := store.NewMemory(nil), newKeys(t)
	writer := sealed.New(inner, keys)
	put(t, writer, "a/b", []byte("x"), store.Meta{"k": "old"})
	long, replaced := strings.Repeat("longer", 10), 0
	reader := sealed.New(hookedStore{inner, func() {
		replaced++
		if err := writer.Delete(t.Context(), "a/b"); err != nil {
			t.Error(err)
		}
		put(t, writer, "a/b", []byte(long[:10*replaced]), store.Meta{"k": "new"})
	}}, keys)
	o, err := reader.Stat(t.Context(), "a/b")
	if err != nil || o.Size != 10 || o.Meta["k"] != "new" {
		t.Errorf("stat: %+v, %v", o, err)
	}
	for o, err := range reader.List(t.Context(), "a/", "", false) {
		if err != nil || o.Size != 20 {
			t.Errorf("list: %+v, %v", o, err)
		}
	}
	if replaced != 2 {
		t.Errorf("it was replaced %d times, not while it was looked at", replaced)
	}
}
