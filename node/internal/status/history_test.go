package status

import (
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
)

func TestFailoverOf(t *testing.T) {
	at := func(s int) time.Time { return time.Date(2026, 1, 2, 3, 4, s, 0, time.UTC) }
	lines := func(f api.Failover) string {
		var b strings.Builder
		for _, s := range f.Timeline {
			b.WriteString(s.At.Format("05 ") + s.Step + ": " + s.Text + "\n")
		}
		return b.String()
	}
	full := state.Failover{
		Epoch: 3, Name: "n2", WasName: "n1", Cause: state.CauseGuard, Contact: at(1), Stopped: at(1), Fenced: at(2), Elected: at(3),
		Candidacy: at(4), Answered: at(5), Advanced: at(6), Promoted: at(7), Opened: at(8), Wrote: at(9), OutageMS: 7000,
		Candidates:  []state.Candidate{{Name: "n2", Positions: map[string]state.Position{"app": {Epoch: 1, TXID: 16}}}, {Name: "n3"}},
		Quarantined: []state.Quarantined{{Name: "n1", Database: "app", Commits: 2}, {Name: "n1", Database: "log", Commits: 3}},
	}
	got := Failover(full)
	if want := `01 contact: last contact with n1
02 fenced: the guard of n1 fenced its databases
03 elected: n2 won the Raft election
04 candidacy: candidacy committed for epoch 3
05 answered: 2 voters accepted the epoch and reported their positions
06 advanced: n2 caught up with those voters
07 promoted: n2 was promoted
08 opened: databases became writable
09 wrote: first commit
`; lines(got) != want {
		t.Errorf("got\n%swant\n%s", lines(got), want)
	}
	if got.QuarantinedCommits != 5 || got.Candidates[0].Positions["app"] != "1/0000000000000010" || got.OutageMS != 7000 || got.At != at(7) {
		t.Errorf("%+v", got)
	}
	switched := state.Failover{Epoch: 2, Name: "n2", WasName: "n1", Cause: state.CauseSwitchover, Contact: at(1), Stopped: at(2), Fenced: at(3), Promoted: at(4)}
	if got := lines(Failover(switched)); got != `01 contact: last contact with n1
02 stopped: n1 blocked writes
03 fenced: n1 fenced its databases
04 promoted: n2 was promoted
` {
		t.Errorf("got\n%s", got)
	}
}

// The failover timeline uses correct grammar for the number of voters: "1 voter" but "2 voters".
func TestPromised(t *testing.T) {
	for voters, want := range map[int]string{1: "1 voter accepted the epoch and reported its position", 2: "2 voters accepted the epoch and reported their positions"} {
		if got := describePromises(voters); got != want {
			t.Errorf("%d: %q", voters, got)
		}
	}
}
