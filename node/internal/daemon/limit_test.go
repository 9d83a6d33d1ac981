package daemon

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/ledger"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

func TestMessagesFitAtTheMaximumOfDatabases(t *testing.T) {
	var (
		s        state.State
		overview api.NodeOverview
	)
	pos, positions, synced := dbtest.At(1<<40, 1<<40), map[string]walstream.Position{}, map[string]walstream.TXID{}
	last := map[string]quorum.LastTxn{}
	for i := range catalog.MaxDatabases {
		name, hex := fmt.Sprintf("%064d", i), pos.TXID.String()
		testenv.Must(t, catalog.CheckRoom(&s, name))
		s.Databases, positions[name], synced[name] = append(s.Databases, name), pos, pos.TXID
		last[name] = quorum.LastTxn{TXID: pos.TXID, Epoch: pos.Epoch, At: time.Now()}
		overview.Databases = append(overview.Databases, api.Database{Name: name, Path: strings.Repeat("p", 200), TXID: hex,
			Checksum: hex, SyncedTXID: hex, Bookmark: pos.Bookmark(), State: api.StateCatchingUp, Error: strings.Repeat("e", 150)})
	}
	if catalog.CheckRoom(&s, "another") == nil || catalog.CheckRoom(&s, s.Databases[0]) != nil {
		t.Error("a full cluster must reject new databases, and only those")
	}
	term := ledger.New(pos.Epoch, positions)
	for i := range 50_000 { // tenants that sign up and are deleted during the term
		name := fmt.Sprintf("d%063d", i)
		term.Record(name, ledger.Entry{Position: pos})
		term.Record(name, ledger.Entry{Down: true})
	}
	update := term.Since(ledger.Mark{})
	if update.Entries[s.Databases[0]].Position != pos {
		t.Error("deleted databases displace a live one from the ledger's update")
	}
	for name, message := range map[string]any{
		"election":  state.Timeline{Terms: slices.Repeat([]state.Term{{Start: positions}}, state.MaxStarts/catalog.MaxDatabases+1)},
		"status":    overview,
		"heartbeat": quorum.Heartbeat{Positions: positions, Synced: synced},
		"inventory": quorum.Inventory{Databases: last, Files: s.Databases, Lacks: s.Databases, Used: s.Databases},
		"ledger":    update,
	} {
		if text, err := json.Marshal(message); err != nil || len(text) > rpc.MaxFrame*9/10 {
			t.Errorf("%s: %d bytes, but a frame holds %d: %v", name, len(text), rpc.MaxFrame, err)
		}
	}
}

func TestOnlyNewNamesAreRejectedAtTheMaximumOfDeletedNames(t *testing.T) {
	s := state.State{Databases: []string{"live"}, Deleted: map[string]state.Position{}}
	for i := range catalog.MaxDeletedNames {
		s.Deleted[fmt.Sprint(i)] = dbtest.At(1, 1)
	}
	for name, accepted := range map[string]bool{"live": true, "7": true, "new": false} {
		if err := catalog.CheckRoom(&s, name); (err == nil) != accepted {
			t.Errorf("%s: %v", name, err)
		}
	}
}
