package quorum

import (
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// A voter's higher TXID from an earlier epoch must not make this epoch's commits count as durable.
func TestMajorityIgnoresEarlierEpochs(t *testing.T) {
	v := &fakeVoters{ids: []string{"n1", "n2", "n3"}}
	b := NewBarrier(7, "n1", v.list, v.request)
	b.MarkDurable("n1", positionMap{"app": dbtest.At(7, 5)})
	b.MarkDurable("n2", positionMap{"app": dbtest.At(6, 99)})
	if got := b.Majority().TXIDs["app"]; got != 0 {
		t.Errorf("commit %d counts as durable on a quorum, but only the primary has it", got)
	}
}

func TestResponderSyncsLogBeforeAcknowledging(t *testing.T) {
	log, err := txlog.Open(t.TempDir(), txlog.Options{})
	testenv.Must(t, err)
	defer log.Close()
	testenv.Must(t, log.Base(&walstream.Header{Database: "app", Kind: walstream.KindBase, Post: end}))
	a := &Responder{Shared: &dbfile.Shared{TXLog: log, Gate: dbfile.NewGate()}}
	got, err := a.firstResponse(t.Context(), "primary", Request{Epoch: 3, Await: positionMap{"app": end}})
	if err != nil || got.Positions["app"] != end || log.Durable("app") != end {
		t.Errorf("acknowledged %v, %v; on disk: %s", got.Positions, err, log.Durable("app"))
	}
}
