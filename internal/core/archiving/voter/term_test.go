package voter

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/internal/core/archiving/voterlog"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/config"
)

// The sweep method deletes uploaded chunks of the transaction log that are no longer referenced. A restore that
// started earlier may still be reading such a chunk. The first sweep must therefore keep the chunk, and the
// second must delete it.
func TestSweepKeepsJustDroppedObject(t *testing.T) {
	st, key := store.NewMemory(nil), archivevoter.Folder("voter-x")+"app/part"
	if err := st.Put(t.Context(), key, store.Bytes(nil), nil); err != nil {
		t.Fatal(err)
	}
	h := &termState{Archive: &Archive{Config: &config.Config{}, store: st}, term: &role.Session{Ctx: t.Context()},
		builder: voterlog.NewBuilder(voterlog.Config{ID: "voter-x"})}
	survives := func(held archivevoter.Held) bool {
		h.sweptAt = time.Time{}
		h.sweep(held)
		h.work.Wait()
		return len(st.Keys()) == 1
	}
	if !survives(archivevoter.Held{"app": {Parts: []archivevoter.Part{{Object: key}}}}) || !survives(nil) {
		t.Error("the object was deleted too early")
	}
	if survives(nil) {
		t.Error("the object was not deleted")
	}
}
