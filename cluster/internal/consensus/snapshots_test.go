package consensus

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/internal/sys/durable/durabletest"
)

func TestSnapshotFilesAreDurableBeforeTheRename(t *testing.T) {
	const unfinished = "snapshots/#-#-#.tmp"
	durabletest.CheckFsyncs(t, func(dir string) func() error {
		return func() error {
			store, err := openSnapshots(dir, hclog.NewNullLogger())
			if err != nil {
				return err
			}
			_, transport := raft.NewInmemTransport("a")
			sink, err := store.Create(raft.SnapshotVersionMax, 1, 1, raft.Configuration{}, 0, transport)
			if err != nil {
				return err
			}
			return snapshot("state").Persist(sink)
		}
	}, ". [snapshots]", unfinished+"/meta.json", unfinished+" [meta.json state.bin]",
		unfinished+"/state.bin", unfinished+"/meta.json", "snapshots [#-#-#]")
}
