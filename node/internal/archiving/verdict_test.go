package archiving

import (
	"fmt"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// The replicated state has every database at TXID 1, from which a follower derives a backlog of 500.
func TestProgressCorrectsTheBacklog(t *testing.T) {
	for _, busy := range []int{0, 1, maxVerdictProgress + 5} {
		primary := []api.ArchiveDatabase{{Name: "idle", TXID: walstream.TXID(1).String()}}
		for i := range busy {
			primary = append(primary, api.ArchiveDatabase{Name: fmt.Sprint(i), TXID: walstream.TXID(400).String(), Backlog: uint64(i)})
		}
		p := progressOf(primary, func(string) walstream.TXID { return 1 })
		if len(p.Databases) != min(busy, maxVerdictProgress) {
			t.Errorf("%d of %d busy databases are listed", len(p.Databases), busy)
		}
		for _, want := range primary {
			got := api.ArchiveDatabase{Name: want.Name, TXID: walstream.TXID(1).String(), Backlog: 500}
			p.update(&got)
			if _, listed := p.Databases[want.Name]; listed && got != want || got.Backlog < want.Backlog || got.Backlog > max(want.Backlog, 4) {
				t.Errorf("%d busy databases: got %+v, want %+v", busy, got, want)
			}
		}
	}
}
