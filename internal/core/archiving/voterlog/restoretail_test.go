package voterlog

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
)

// A restore can read a list of recent commits that exceeds 1 MiB after decompression.
func TestLargeRestoreTail(t *testing.T) {
	st := store.NewMemory(nil)
	b := NewBuilder(Config{ID: "voter-x", Key: archivevoter.NewKey(),
		Archived: func(string) walstream.Position { return walstream.Position{} },
		Publish: func(ctx context.Context, key string, secret []byte) error {
			return st.Put(ctx, key, store.Bytes(secret), nil)
		}})
	var tail archivevoter.Tail
	for txid := range walstream.TXID(maxRegister / alwaysInline) {
		tail.Parts = append(tail.Parts,
			archivevoter.Part{To: walstream.Position{Epoch: 1, TXID: txid + 1}, Data: make([]byte, alwaysInline)})
	}
	text, err := b.encodeRestoreTail(t.Context(), "app", tail)
	if err != nil {
		t.Fatal(err)
	}
	var held restoreTail
	if err := json.Unmarshal(text, &held); err != nil {
		t.Fatal(err)
	}
	if source, err := held.source(t.Context(), st, "voter-x", "app"); err != nil || source.Tail.End() != tail.End() {
		t.Errorf("cannot read all commits: %v", err)
	}
}
