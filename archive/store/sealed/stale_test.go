package sealed_test

import (
	"context"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sealed"
)

// keepsMeta imitates a server that keeps an object's metadata if the replacement has none.
type keepsMeta struct{ store.Store }

func (k keepsMeta) Replace(ctx context.Context, key, version string, content []byte, meta store.Meta) (string, error) {
	if old, err := k.Stat(ctx, key); err == nil && len(meta) == 0 {
		meta = old.Meta
	}
	return k.Store.Replace(ctx, key, version, content, meta)
}

// An encrypted object stays readable after a Replace without metadata, even if the server keeps the old
// metadata. store.Check performs such a Replace and reads the object back.
func TestStoreKeepsOldMetadata(t *testing.T) {
	recipient, file := newKey(t)
	s := sealed.New(keepsMeta{store.NewMemory(nil)}, load(t, []string{recipient}, []string{file}))
	if err := store.Check(t.Context(), s); err != nil {
		t.Error(err)
	}
}
