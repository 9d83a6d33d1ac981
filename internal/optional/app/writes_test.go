package app

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/node/config"
)

func TestFailedWritesAreAProblemOnlyBeforeTheFirstCommit(t *testing.T) {
	const commit, endOfTerm, accept, restart = -1, -2, -3, -4
	for name, c := range map[string]struct {
		events  []int // HTTP statuses, or the constants above
		problem bool
		notice  int  // the failures that are only a notice
		outage  bool // the history changes
	}{
		"several failures":         {events: []int{500, 500, 500}, problem: true, outage: true},
		"success without restart":  {events: []int{200, 500, 500, 500}, problem: true, outage: true},
		"few failures":             {events: []int{500, 500}},
		"other statuses":           {events: []int{500, 500, 403, 501, 502, 503, 504}},
		"broken page":              {events: []int{commit, 500, 500, 500}},
		"recovery":                 {events: []int{500, 500, 500, commit, 500, 500, 500}, outage: true},
		"end of the term":          {events: []int{500, 500, 500, endOfTerm}, outage: true},
		"accepted":                 {events: []int{500, 500, 500, accept, 500, 500, 500}, outage: true},
		"accepted too early":       {events: []int{500, accept, 500, 500}, problem: true, outage: true},
		"all fail after a restart": {events: []int{200, restart, 500, 404, 500, 500}, problem: true, outage: true},
		"bad request is no proof":  {events: []int{restart, 400, 500, 500, 500}, problem: true, outage: true},
		"scanner after a visitor":  {events: []int{restart, 200, 500, 500, 500}, notice: 3},
		"scanner before a visitor": {events: []int{restart, 500, 500, 500, 200, 500}, notice: 4},
		"scanner before a commit":  {events: []int{restart, 500, 500, 500, commit, 200}},
		"few probes":               {events: []int{restart, 200, 500, 500}},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newLoneSupervisor(&role.Roles{Config: &config.Config{}, Shared: &dbfile.Shared{Logger: slog.New(slog.DiscardHandler)}})
			ctx, end := context.WithCancel(t.Context())
			defer end()
			session := term(ctx, 5)
			session.First = role.NewFirstWrite()
			var outage, restarted bool
			go func() {
				if a.AwaitFailedWrites(session) {
					outage = true
					_, falseAlarm := a.AwaitRecovery(session)
					outage = !falseAlarm
				}
			}()
			for _, event := range c.events {
				a.writes.record(4, 500, true) // an earlier term does not count
				switch event {
				case commit:
					session.First.Record()
				case endOfTerm:
					end()
				case restart:
					restarted = true
				case accept:
					a.ClearFailedWrites()
				default:
					a.writes.record(5, event, restarted)
				}
				synctest.Wait()
			}
			if got := a.writesFailNow(); got != c.problem {
				t.Errorf("%s: problem = %t, want %t", name, got, c.problem)
			}
			if got := a.writes.excused(session); got != c.notice {
				t.Errorf("%s: the notice counts %d failures, want %d", name, got, c.notice)
			}
			if outage != c.outage {
				t.Errorf("%s: the history changes = %t, want %t", name, outage, c.outage)
			}
		})
	}
}

func TestFailedWritesAreAProblemAgainAfterARestoredRelease(t *testing.T) {
	const commit, accept, restore = -1, -2, -3
	for name, c := range map[string]struct {
		events  []int // HTTP statuses, or the constants above
		problem bool
	}{
		"several failures":        {[]int{restore, 500, 500, 500}, true},
		"failed release's errors": {[]int{500, 500, 500, restore, 500, 500}, false},
		"earlier success":         {[]int{200, restore, 500, 500, 500}, true},
		"broken page":             {[]int{restore, commit, 500, 500, 500}, false},
		"scanner after a visitor": {[]int{restore, 200, 500, 500, 500}, false},
		"repaired":                {[]int{restore, 500, 500, 500, commit}, false},
		"accepted":                {[]int{restore, 500, 500, 500, accept, 500, 500, 500}, false},
		"second failed deploy":    {[]int{restore, 500, 500, 500, commit, restore, 500, 500, 500}, true},
		"repaired after two":      {[]int{restore, 500, 500, 500, restore, 500, 500, 500, commit}, false},
	} {
		synctest.Test(t, func(t *testing.T) {
			a := newLoneSupervisor(&role.Roles{Config: &config.Config{}, Shared: &dbfile.Shared{Logger: slog.New(slog.DiscardHandler)}})
			session := term(t.Context(), 5)
			session.First = role.NewFirstWrite()
			session.First.Record() // the failed release's migration
			for _, event := range c.events {
				switch event {
				case commit:
					session.First.Record()
				case accept:
					a.ClearFailedWrites()
				case restore:
					a.watchRestoredWrites(session)
				default:
					a.recordWrite(5, event)
				}
				synctest.Wait()
			}
			if got := a.writesFailNow(); got != c.problem {
				t.Errorf("%s: problem = %t, want %t", name, got, c.problem)
			}
		})
	}
}

// The process may have opened its connections while the node was a follower between the two terms.
func TestSuccessfulWriteProvesNothingForALaterTerm(t *testing.T) {
	var w writeResults
	w.record(4, 200, true)
	if !w.in(4).proven || w.in(5).proven {
		t.Errorf("proven in epoch 4: %t, in epoch 5: %t; want only the first", w.in(4).proven, w.in(5).proven)
	}
}
