package state

import (
	"errors"
	"testing"

	"github.com/lsnode/lsnode/cluster/feature"
)

// A deletion takes all positions of the database off the timeline, and none of the next database with its name,
// even within one epoch.
func TestDeleteDatabase(t *testing.T) {
	end := Position{Epoch: 2, TXID: 9}
	del := func(end Position) Command { return Command{DeleteDatabase: &DeleteDatabase{Name: "app", End: end}} }
	add := Command{AddDatabase: &AddDatabase{Name: "app", Epoch: 2, File: "app.sqlite"}}
	s := mustApply(t, New(), node("a"), candidacy("a"), promote(1, "a", Position{}), candidacy("a"), promote(2, "a", pos(1, 5)), add)
	if _, err := tryApply(t, s, del(end)); !errors.Is(err, ErrInvalid) {
		t.Errorf("deleting a registered database: %v", err)
	}
	s = mustApply(t, s, Command{RemoveDatabase: &RemoveDatabase{Name: "app"}})
	if _, err := tryApply(t, s, del(Position{Epoch: 1, TXID: 9})); !errors.Is(err, ErrStaleEpoch) {
		t.Errorf("deleting in an earlier epoch: %v", err)
	}
	s = mustApply(t, s, del(end))
	if s.IsUnregistered("app") || s.Files["app"] != "" || s.FeatureLevel() != feature.Reported {
		t.Errorf("after the deletion: %+v", s)
	}
	s = mustApply(t, s, add, del(end)) // a repeated command arrives late
	if !s.IsRegistered("app") || s.Files["app"] == "" || s.Deletions != 1 {
		t.Errorf("the repeated deletion affected the new database: %+v", s)
	}
	for p, want := range map[Position]bool{pos(1, 5): false, pos(1, 50): false, pos(2, 9): false, pos(2, 10): true, {}: true} {
		if got := s.Timeline().Contains("app", p); got != want {
			t.Errorf("%s is on the timeline: %t, want %t", p, got, want)
		}
	}
	if cut := s.Timeline().Cut("app", pos(2, 9), nil); !cut.IsZero() {
		t.Errorf("the deleted log is kept up to %s", cut)
	}
}

func TestSkipLastsUntilTheOperatorDecides(t *testing.T) {
	add, remove := Command{AddDatabase: &AddDatabase{Name: "app"}}, Command{RemoveDatabase: &RemoveDatabase{Name: "app"}}
	skipped := mustApply(t, New(), add, Command{RemoveDatabase: &RemoveDatabase{Name: "app", Skipped: true}})
	for name, c := range map[string]struct {
		next Command
		want int
	}{
		"register":         {add, 0},
		"unregister":       {remove, 0},
		"delete":           {Command{DeleteDatabase: &DeleteDatabase{Name: "app", End: Position{Epoch: 1, TXID: 1}}}, 0},
		"name the file":    {Command{AddDatabase: &AddDatabase{Name: "app", File: "app.sqlite"}}, 1},
		"another database": {Command{RemoveDatabase: &RemoveDatabase{Name: "other"}}, 1},
	} {
		if got := mustApply(t, skipped, c.next).Skipped; len(got) != c.want {
			t.Errorf("%s: Skipped = %q, want %d names", name, got, c.want)
		}
	}
	if len(skipped.Skipped) != 1 || skipped.Skipped[0] != "app" {
		t.Errorf("later commands have changed the published state: Skipped = %q", skipped.Skipped)
	}
	if level := skipped.FeatureLevel(); level != feature.Base {
		t.Errorf("feature level = %d, which older versions cannot read", level)
	}
}
