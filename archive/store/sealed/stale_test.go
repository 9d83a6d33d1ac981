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

// Some servers keep an object's old metadata if a replacement has none. Replacing an object normally changes
// its encryption key, so the old metadata could no longer be decrypted. The object must still be readable on
// such a server.
func TestStoreKeepsOldMetadata(t *testing.T) {
	recipient, file := newKey(t)
	s := sealed.New(keepsMeta{store.NewMemory(nil)}, load(t, []string{recipient}, []string{file}))
	if err := store.Check(t.Context(), s); err != nil {
		t.Error(err)
	}
}
