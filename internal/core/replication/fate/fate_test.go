package fate

import (
	"testing"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
)

func at(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
	return walstream.Position{Epoch: epoch, TXID: txid, Checksum: walstream.ChecksumFlag}
}

func TestFate(t *testing.T) {
	term := func(epoch uint64, from walstream.Position) state.Term {
		return state.Term{Epoch: epoch, Start: map[string]state.Position{"app": from}}
	}
	whole := state.Timeline{Terms: []state.Term{term(1, walstream.Position{}), term(2, at(1, 10)), term(4, at(2, 20))}}
	trimmed := state.Timeline{Terms: whole.Terms[2:]}
	deleted := state.Timeline{Terms: whole.Terms, Deleted: map[string]state.Position{"app": {Epoch: 4, TXID: 22}}}
	for name, tt := range map[string]struct {
		line    state.Timeline
		current bool
		commit  walstream.Position
		want    Fate
	}{
		"no commit":                         {whole, false, walstream.Position{}, Kept},
		"applied":                           {whole, false, at(4, 25), Kept},
		"survived two failovers":            {whole, false, at(1, 10), Kept},
		"not received yet":                  {whole, false, at(4, 26), Pending},
		"of a primary that is not known":    {whole, false, at(5, 26), Pending},
		"before the node knows any primary": {state.Timeline{}, false, at(5, 26), Pending},
		"after the end of its epoch":        {whole, false, at(2, 21), Lost},
		"of an epoch without a primary":     {whole, false, at(3, 21), Lost},
		"ahead of a current node":           {whole, true, at(5, 26), Lost},
		"of a deleted database":             {deleted, false, at(4, 22), Lost},
		"deleted before a trimmed timeline": {state.Timeline{Terms: trimmed.Terms, Deleted: deleted.Deleted}, false, at(1, 10), Lost},
		"before a complete timeline":        {state.Timeline{Terms: []state.Term{term(4, walstream.Position{})}}, false, at(1, 10), Lost},
		"before a trimmed timeline":         {trimmed, false, at(1, 10), Forgotten},
		"lost within a trimmed timeline":    {trimmed, false, at(2, 21), Lost},
	} {
		if got := (View{Timeline: tt.line, Database: "app", Has: at(4, 25), Current: tt.current}).Of(tt.commit); got != tt.want {
			t.Errorf("%s: got %d, want %d", name, got, tt.want)
		}
	}
}

func TestOnlyAnEpochBeyondThePrimarysIsLost(t *testing.T) {
	for primary, want := range map[walstream.Epoch]Fate{0: Pending, 4: Lost, 5: Pending, 6: Pending} {
		if got := (View{PrimaryEpoch: primary}).Of(at(5, 26)); got != want {
			t.Errorf("primary in epoch %d: got %d, want %d", primary, got, want)
		}
	}
}
