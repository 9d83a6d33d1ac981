package metrics

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
)

// summarized returns metrics in summary mode for n healthy databases. The caller may change the status.
func summarized(n int) (*Metrics, *api.Status) {
	s, st := sources(), &api.Status{}
	var followers []Follower
	s.Summary, s.Status, s.Followers = true, func() api.Status { return *st }, func() []Follower { return followers }
	m := New(s)
	for i := range n {
		name := fmt.Sprintf("t%d", i)
		st.Databases = append(st.Databases, api.Database{Name: name, State: api.StatePrimary, TXID: "0000000000000001", WALBytes: 10})
		st.Archive.Databases = append(st.Archive.Databases, api.ArchiveDatabase{Name: name, BacklogSeconds: float64(i % 5)})
		followers = append(followers, Follower{"n2", name, 1, 1})
		m.Database(name).CapturedCommits.Add(2)
		m.Database(name).SyncTime.Observe(1)
	}
	return m, st
}

func wantRows(t *testing.T, got string, rows ...string) {
	t.Helper()
	for _, row := range rows {
		if !strings.Contains(got, "lsnode_"+row+"\n") {
			t.Errorf("the scrape lacks lsnode_%s", row)
		}
	}
}

func TestSummaryDoesNotGrowWithDatabases(t *testing.T) {
	one, _ := summarized(1)
	many, st := summarized(3000)
	got := scrape(t, many)
	if a, b := strings.Count(scrape(t, one), "\n"), strings.Count(got, "\n"); a != b {
		t.Errorf("%d series with one database, %d with 3000", a, b)
	}
	wantRows(t, got, `database_state{database="*",state="primary"} 3000`, `wal_bytes{database="*"} 30000`,
		`archive_backlog_seconds{database="*"} 4`, `follower_lag_transactions{database="*",follower="n2"} 3000`,
		`captured_commits_total{database="*"} 6000`, `sync_seconds_count{database="*"} 3000`)

	for i := range st.Databases {
		st.Databases[i].State = api.StateFenced
	}
	st.Databases[2999].Error = "malformed"
	got = scrape(t, many)
	if named := strings.Count(got, `lsnode_database_error{database="t`); named != maxNamed {
		t.Errorf("%d databases are named in an outage, want %d", named, maxNamed)
	}
	wantRows(t, got, `database_state{database="*",state="fenced"} 2900`, `database_error{database="t2999"} 1`)
}

func TestSummaryNamesDatabasesWithProblems(t *testing.T) {
	m, st := summarized(10)
	st.Databases[0].State, st.Databases[1].Error, st.Databases[2].LagMS = api.StateRefused, "disk full", 11_000
	st.Databases[3].Quarantined, st.Databases[4].DamagedPages = 1, 1
	st.Archive.Databases[5].BacklogSeconds, st.Archive.Databases[6].ProvenAt = 301, "2001-01-01T00:00:00Z"
	m.Database("t7").RestartPostponedFor.Set(301)
	st.Databases = append(st.Databases, api.Database{Name: "*", State: api.StateRefused})
	got := scrape(t, m)
	for i := range 10 {
		if named := strings.Contains(got, fmt.Sprintf(`lsnode_database_txid{database="t%d"} 1`, i)); named != (i < 8) {
			t.Errorf("t%d: named=%v", i, named)
		}
	}
	wantRows(t, got, `wal_bytes{database="*"} 20`, `wal_kept_seconds{database="t7"} 301`, `captured_commits_total{database="*"} 20`)
}

// Prometheus would take a decrease for a restart, and count the whole total as new.
func TestSummaryCountersSurviveDeletion(t *testing.T) {
	m, _ := summarized(3)
	m.Forget("t1")
	m.Forget("t1")
	wantRows(t, scrape(t, m), `captured_commits_total{database="*"} 6`, `sync_seconds_count{database="*"} 3`)
}

func TestSummaryRulesNameGauges(t *testing.T) {
	c := newStatusCollector(sources(), newDatabaseCollector())
	var descs []string
	for desc := range c.rules {
		descs = append(descs, desc.String())
	}
	for name := range summaryRules {
		if !slices.ContainsFunc(descs, func(d string) bool { return strings.Contains(d, `"lsnode_`+name+`"`) }) {
			t.Errorf("there is no per-database gauge %s", name)
		}
	}
}

func TestScrapeSurvivesInvalidUTF8(t *testing.T) {
	s := sources()
	s.Status = func() api.Status { return api.Status{Databases: []api.Database{{Name: "\xff.db"}, {Name: "\xfe.db"}}} }
	wantRows(t, scrape(t, New(s)), `database_error{database="?.db"} 0`)
}
