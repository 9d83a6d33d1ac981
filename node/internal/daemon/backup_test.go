package daemon

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// Setup refuses a recovery by this prediction, so it must agree with the node.
func TestBackupsPredictTheRecovery(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		k := newTestArchive(t)
		k.claim()
		names := []string{"app", "deleted", "recreated", "registered-again", "unregistered"}
		for _, name := range names {
			k.addSnapshot(name, 7, 9, "INSERT INTO t VALUES(1)")
		}
		mark := func(name string, seq uint32, kind layout.MarkKind) {
			key := layout.Mark{Seq: seq, Kind: kind, At: walstream.Position{Epoch: 7, TXID: 9}}.Key(name)
			testenv.Must(t, k.store.Put(t.Context(), key, store.Bytes(nil), nil))
		}
		mark("deleted", 1, layout.Deleted)
		mark("recreated", 1, layout.Deleted)
		k.addSnapshot("recreated", 8, 10, "INSERT INTO t VALUES(2)")
		mark("unregistered", 1, layout.Unregistered)
		mark("registered-again", 1, layout.Unregistered)
		mark("registered-again", 2, layout.Registered)
		k.addEpoch("never-uploaded", 7)

		predicted := slices.DeleteFunc(append(names, "never-uploaded"), func(name string) bool {
			text, err := json.Marshal([]archiving.Backup{archiving.ReadBackup(t.Context(), k.store, name)}) // as from setup's child process
			testenv.Must(t, err)
			var backups []archiving.Backup
			testenv.Must(t, json.Unmarshal(text, &backups))
			_, restored := archiving.Restored(backups)
			return !restored
		})
		cfg := k.config()
		n := k.wantPrimary(cfg, "app", cfg.Databases[0].Path, "1")
		dbtest.WantOutput(t, strings.Join(predicted, " "), "app recreated registered-again")
		dbtest.WantOutput(t, strings.Join(n.node.Load().databases.Names(), " "), "app recreated registered-again")
	})
}
