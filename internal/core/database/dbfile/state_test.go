package dbfile

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
)

func TestInvalidTransitionsAreReported(t *testing.T) {
	for name, c := range map[string]struct {
		from   reconcile.State
		change func(*Database)
		valid  bool
	}{
		"open":                     {reconcile.State{}, func(d *Database) { d.state.setHandle(reconcile.Open) }, true},
		"open without a thaw":      {reconcile.State{Handle: reconcile.Frozen}, func(d *Database) { d.state.setHandle(reconcile.Open) }, false},
		"close with a lockout":     {reconcile.State{Handle: reconcile.LockedOut}, func(d *Database) { d.state.setHandle(reconcile.Closed) }, false},
		"unfence":                  {reconcile.State{Handle: reconcile.Open}, (*Database).noteUnfenced, true},
		"unfence a closed file":    {reconcile.State{}, (*Database).noteUnfenced, false},
		"rejection":                {reconcile.State{Handle: reconcile.Open}, (*Database).NoteRejected, true},
		"forget a divergence":      {reconcile.State{Finding: reconcile.Diverged}, (*Database).NoteRejected, false},
		"lost WAL without lockout": {reconcile.State{Handle: reconcile.Open}, func(d *Database) { d.state.note(reconcile.LostWAL) }, false},
	} {
		var log strings.Builder
		d := New(&Shared{Logger: slog.New(slog.NewTextHandler(&log, nil))}, "app", "", "", nil, nil)
		d.state.now = c.from
		if c.change(d); strings.Contains(log.String(), "invalid transition") == c.valid || d.state.get() == c.from {
			t.Errorf("%s: state %+v, log %q", name, d.state.get(), &log)
		}
	}
}
