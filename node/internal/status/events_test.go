package status

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// baseView returns the view of a two-node cluster that the tests modify.
func baseView() view {
	return view{
		terms: []termView{{1, "a"}}, databases: []string{"app"}, archive: api.ArchiveOK, guard: api.Guard{State: api.GuardAlive},
		members: map[string]memberView{"a": {"n1", true, true}, "b": {"n2", true, false}},
	}
}

func TestViewSince(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func(*view)
		want   string
	}{
		{"nothing", func(*view) {}, ""},
		{"dies", func(v *view) { v.members["b"] = memberView{"n2", false, false} }, "member dead n2"},
		{"votes", func(v *view) { v.members["b"] = memberView{"n2", true, true} }, "member voter n2"},
		{"leaves", func(v *view) { delete(v.members, "b") }, "member left n2"},
		{"joins", func(v *view) { v.members["c"] = memberView{"n3", true, false} }, "member joined n3"},
		{"joins and is not seen yet", func(v *view) { v.members["c"] = memberView{"n3", false, false} }, "member joined n3"},
		{"two failovers in one look", func(v *view) { v.terms = append(v.terms, termView{4, "b"}, termView{6, "x"}) },
			"primary n1>n2 4, primary n2>x 6"},
		{"database", func(v *view) { v.databases = []string{"app", "log"} }, "database added log"},
		{"archive", func(v *view) { v.archive = api.ArchiveFailing }, "archive state ok>failing"},
		{"guard restarts between looks", func(v *view) { v.guard.Restarts = 1 }, "guard alive"},
		{"guard was late", func(v *view) { v.guard.Late, v.guard.LateMS, v.guard.LateAt = 2, 31.25, "2026-01-02T03:04:05Z" },
			"guard late the guard fenced the databases late, so another node may already have been writable (2 in total, by up to 31.2 ms); commits made during the delay are quarantined when this node becomes a follower"},
		{"guard is gone", func(v *view) { v.guard = api.Guard{State: api.GuardAbsent, Error: "no memory"} }, "guard dead no memory"},
		{"token is changed", func(v *view) { v.token = tokenView{to: "B", phase: "accept", keyID: "A"} }, "token begun accept rotating the cluster's token to B"},
		{"token was changed between looks", func(v *view) { v.token.keyID = "B" }, "token done the cluster's token is B"},
	} {
		before, now := baseView(), baseView()
		tt.change(&now)
		if got := formatEvents(now.since(&before)); got != tt.want {
			t.Errorf("%s: %q, want %q", tt.name, got, tt.want)
		}
	}
	changing := baseView()
	changing.token = tokenView{to: "B", phase: "accept", keyID: "A"}
	for to, want := range map[tokenView]string{
		{to: "B", phase: "use", keyID: "A"}: "token state accept>use",
		{keyID: "B"}:                        "token done accept> the cluster's token is B",
		{keyID: "A"}:                        "token failed accept> the rotation was cancelled; the cluster's token is A",
	} {
		now := baseView()
		now.token = to
		if got := formatEvents(now.since(&changing)); got != want {
			t.Errorf("token %+v: %q, want %q", to, got, want)
		}
	}
	if got, want := formatEvents(baseView().since(nil)), "primary n1 1"; got != want {
		t.Errorf("at first: %q, want %q", got, want)
	}
}

// When a node dies, its guard process must block writes promptly. If the guard was late, the node reports that
// once, at its next start.
func TestLateGuardIsReportedOnce(t *testing.T) {
	at := func(s int) time.Time { return time.Date(2026, 1, 2, 3, 4, s, 0, time.UTC) }
	v := view{guard: api.Guard{Late: 1, LateAt: at(5).Format(time.RFC3339Nano)}}
	told := v.lateGuard()
	if !told.Time.Equal(at(5)) {
		t.Errorf("it was at %v", told.Time)
	}
	for name, tt := range map[string]struct {
		v    view
		kept []events.Event
		want bool
	}{
		"new":           {v, []events.Event{{Type: events.Started, Time: at(1)}, {Type: events.Started, Time: at(9)}}, true},
		"told":          {v, []events.Event{{Type: events.Started, Time: at(1)}, told, {Type: events.Started, Time: at(9)}}, false},
		"of before":     {v, []events.Event{{Type: events.Guard, Change: events.ChangeLate, Time: at(1)}, {Type: events.Started, Time: at(9)}}, true},
		"not known":     {v, []events.Event{{Type: events.Started, Time: at(9)}}, false},
		"was never":     {view{}, []events.Event{{Type: events.Started, Time: at(1)}}, false},
		"unknown since": {view{guard: api.Guard{Late: 1}}, []events.Event{{Type: events.Started, Time: at(1)}}, false},
	} {
		if got := tt.v.lateGuardUnreported(tt.kept); got != tt.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// formatEvents formats events compactly, omitting empty fields.
func formatEvents(all []events.Event) string {
	var texts []string
	for _, e := range all {
		now := e.Member + e.Primary + e.State + e.Database
		if e.Was != "" {
			now = e.Was + ">" + now
		}
		fields := []string{string(e.Type), e.Change, now, e.Reason}
		if e.Epoch != 0 {
			fields = append(fields, fmt.Sprint(e.Epoch))
		}
		texts = append(texts, strings.Join(slices.DeleteFunc(fields, func(s string) bool { return s == "" }), " "))
	}
	return strings.Join(texts, ", ")
}

// A burst of commits produces few events. The first commit is reported immediately, and the last is not
// lost.
func TestCommitsCoalesce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log, err := events.Open(events.Options{})
		if err != nil {
			t.Fatal(err)
		}
		movers := NewDirtySet()
		d := &database.Database{Database: &dbfile.Database{Shared: &dbfile.Shared{Events: log}, Name: "app", Progress: dbfile.NewProgress()}}
		d.Progress.OnAdvance = func() { movers.Add(d) }
		go func() { _ = movers.Run(t.Context(), log) }() // synctest waits for this goroutine
		synctest.Wait()
		show := func(txid walstream.TXID) {
			d.Progress.SetVisible(walstream.Position{Epoch: 2, TXID: txid})
			synctest.Wait()
		}
		show(1)
		if got, _, _ := log.Since(0); len(got) != 1 || got[0].TXID != walstream.TXID(1).String() {
			t.Errorf("after the first commit: %+v", got)
		}
		for i := range walstream.TXID(1000) {
			show(i + 2)
		}
		for _, _, more := log.Since(1); ; {
			<-more
			break
		}
		got, _, _ := log.Since(0)
		if len(got) != 2 || got[1].TXID != walstream.TXID(1001).String() || got[1].Commits != 1000 || got[1].Bookmark == "" {
			t.Errorf("after 1000 more: %+v", got)
		}
	})
}
