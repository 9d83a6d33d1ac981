package state

import (
	"testing"
	"time"
)

func pauseWith(heir string) Command {
	return Command{SetPause: &SetPause{Pause: &Pause{Since: time.Unix(1, 0).UTC(), By: "n2", Heir: heir}}}
}

func TestMayBePrimary(t *testing.T) {
	promoted := mustApply(t, cluster(t), candidacy("n1"), promote(1, "n1", Position{}))
	for name, tt := range map[string]struct {
		state *State
		may   string
	}{
		"not paused":               {promoted, "n1 n2 n3"},
		"there was no primary yet": {mustApply(t, cluster(t), pauseWith("")), "n1 n2 n3"},
		"paused":                   {mustApply(t, promoted, pauseWith("")), "n1"},
		"a switchover":             {mustApply(t, promoted, pauseWith("id-n3")), "n1 n3"},
		"switched over":            {mustApply(t, promoted, pauseWith("id-n3"), candidacy("n3"), promote(2, "n3", Position{})), "n3"},
		"the heir failed":          {mustApply(t, promoted, pauseWith("id-n3"), candidacy("n1"), promote(2, "n1", Position{})), "n1"},
		"the primary is gone":      {mustApply(t, promoted, pauseWith(""), Command{RemoveNode: &RemoveNode{ID: "id-n1"}}), "n1 n2 n3"},
		"resumed":                  {mustApply(t, promoted, pauseWith(""), Command{SetPause: &SetPause{}}), "n1 n2 n3"},
		"known after a restart":    {decoded(t, mustApply(t, promoted, pauseWith("id-n2"))), "n1 n2"},
	} {
		got := ""
		for _, n := range []string{"n1", "n2", "n3"} {
			if tt.state.MayBePrimary("id-" + n) {
				got += " " + n
			}
		}
		if got != " "+tt.may && !(got == "" && tt.may == "") {
			t.Errorf("%s: may be primary:%s, want %s", name, got, tt.may)
		}
	}
}

func decoded(t *testing.T, s *State) *State {
	t.Helper()
	b, err := s.Encode()
	if err != nil {
		t.Fatal(err)
	}
	back, err := Decode(b)
	if err != nil {
		t.Fatal(err)
	}
	return back
}

// A snapshot written by an older version can be decoded.
func TestOlderSnapshot(t *testing.T) {
	s, err := Decode([]byte(`{"version":1,"clusterID":"c","nodes":{"a":{"id":"a","name":"n1","address":"x:1","joined":"2026-01-01T00:00:00Z"}},
		"databases":["app"],"epoch":3,"primary":{"node":"a","epoch":3,"since":"2026-01-01T00:00:00Z"}}`))
	if err != nil || s.Paused != nil || len(s.Unregistered) != 0 || !s.MayBePrimary("b") {
		t.Errorf("%+v, %v", s, err)
	}
}

// A database that was removed from the cluster stays marked as removed until it is added again. The mark
// survives saving and loading a Raft snapshot.
func TestUnregistered(t *testing.T) {
	s := mustApply(t, cluster(t), Command{RemoveDatabase: &RemoveDatabase{Name: "app"}})
	if len(s.Databases) != 0 || !s.IsUnregistered("app") || s.IsUnregistered("other") {
		t.Errorf("%+v", s)
	}
	if s = decoded(t, s); !s.IsUnregistered("app") {
		t.Errorf("after a restart: %+v", s)
	}
	s = mustApply(t, s, Command{AddDatabase: &AddDatabase{Name: "app"}})
	if len(s.Databases) != 1 || s.IsUnregistered("app") {
		t.Errorf("%+v", s)
	}
}

// Recording a database's file name in the cluster state must not undo an earlier "lsnode unregister", which
// stopped the database's replication.
func TestFiles(t *testing.T) {
	s := mustApply(t, cluster(t), Command{AddDatabase: &AddDatabase{Name: "app", File: "app.sqlite3"}})
	s = mustApply(t, s, Command{RemoveDatabase: &RemoveDatabase{Name: "app"}})
	s = mustApply(t, s, Command{AddDatabase: &AddDatabase{Name: "app", File: "app.sqlite"}})
	if s = decoded(t, s); s.Files["app"] != "app.sqlite" || !s.IsUnregistered("app") {
		t.Errorf("%+v", s)
	}
}
