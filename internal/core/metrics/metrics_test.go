package metrics

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	dto "github.com/prometheus/client_model/go"

	"github.com/lsnode/lsnode/node/api"
)

func status() api.Status {
	return api.Status{
		Cluster: "c1", Node: "n2", ID: "id2", Role: api.RoleFollower, Epoch: 3, Primary: "n1", Paused: &api.Pause{},
		Timing: &api.Timing{Level: "medium", LeaseMS: 2000},
		Nodes:  []api.Node{{Voter: true, Alive: true}, {Voter: true, Alive: true}, {Voter: true}, {Alive: true}},
		Databases: []api.Database{
			{Name: "app", Epoch: 3, TXID: "0000000000000123", State: api.StateStreaming, LagMS: 1500, LagTXIDs: 4, SyncedTXID: "0000000000000120", WALBytes: 4152, Quarantined: 2},
			{Name: "new", State: api.StateSeeding, LagUnknown: true},
			// A second database with the same name, which must not break the scrape.
			{Name: "new", State: api.StateRefused},
		},
		Application: &api.Application{State: api.ApplicationFailing, Failures: 4}, JobWorker: &api.Application{State: api.ApplicationStopped},
		HTTPS: &api.HTTPS{Names: []api.Certificate{{Name: "a.test", NotBefore: time.Unix(100, 0), NotAfter: time.Unix(200, 0)}, {Name: "b.test"}},
			File: &api.Certificate{Name: "/etc/site.pem", NotBefore: time.Unix(300, 0), NotAfter: time.Unix(400, 0)}},
		Guard: api.Guard{State: api.GuardAlive, Restarts: 26, Late: 3, LateMS: 250},
		Disks: []api.Disk{{Path: "/data", SizeBytes: 4096, FreeBytes: 1024}, {Path: "/srv", SizeBytes: 4096, Error: "read-only file system"}}, Voters: api.Voters{MayFail: 2},
		Settings: &api.Settings{Compared: []string{"archive", "proxy"}, Differences: []api.SettingDifference{{Setting: "proxy", Nodes: []string{"n2", "n3"}}}},
		Archive: api.Archive{State: api.ArchiveLagging, Retention: &api.ArchiveRetention{Seconds: 3600, Held: true}, Databases: []api.ArchiveDatabase{
			{Name: "app", TXID: "0000000000000100", At: "2026-05-06T07:08:09.5Z", Backlog: 35, BacklogBytes: 70_000, BacklogSeconds: 12.5,
				ProvenAt: "2026-05-06T07:08:00Z", TestedAt: "2026-05-01T02:03:04Z"},
		}, Places: []api.ArchivePlace{
			{URL: "file:///a", State: api.ArchiveFailing, Databases: []api.ArchiveDatabase{{Name: "app", Backlog: 291, BacklogSeconds: 600}}},
			{URL: "file:///b", State: api.ArchiveLagging, Databases: []api.ArchiveDatabase{{Name: "app", TXID: "0000000000000100", Backlog: 35, BacklogSeconds: 12.5}}},
		}},
	}
}

func sources() Sources {
	return Sources{
		Version: "v1.2.3", Status: status,
		Lease: func() float64 { return 0.5 }, LogBytes: func() int64 { return 4096 },
		Followers: func() []Follower {
			// Node n3 appears twice, which must not break the scrape.
			return []Follower{{"n1", "app", 10, 2}, {"n3", "app", 12, 0}, {"n3", "app", 1, 1}}
		},
	}
}

// scrape returns the lsnode_ samples of a scrape, without comment lines.
func scrape(t *testing.T, m *Metrics) string {
	t.Helper()
	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	if w.Code != 200 {
		t.Fatalf("scrape: %d %s", w.Code, w.Body)
	}
	var ours strings.Builder
	for line := range strings.Lines(w.Body.String()) {
		if strings.HasPrefix(line, "lsnode_") {
			ours.WriteString(line)
		}
	}
	return ours.String()
}

// A scrape matches the golden file. Metric names must stay stable, because dashboards and alerts depend on
// them. Set LSNODE_GOLDEN=1 to regenerate the file.
func TestScrape(t *testing.T) {
	m := New(sources())
	m.RoleChanges.WithLabelValues(string(api.RoleFollower)).Inc()
	m.EarlyDrops.Add(21)
	m.ProxyRequests.WithLabelValues("forwarded").Add(24)
	m.ProxyResponses.Observe(200, 4*time.Millisecond)
	m.ProxyResponses.Observe(200, 4*time.Millisecond)
	m.ProxyResponses.Observe(999, time.Second)
	m.SQLRequests.WithLabelValues("written").Add(26)
	m.SQLWorkers.Add(27)
	m.ArchiveRequests.done.WithLabelValues("put", "ok").Add(22)
	m.ArchiveRequests.sent.WithLabelValues("put").Add(23)
	m.ArchiveRequests.received.WithLabelValues("get").Add(24)
	db := m.Database("app")
	counter, gauge := 1.0, 0.5
	for _, metric := range databaseMetrics {
		switch field := metric.field(db).(type) {
		case *Counter:
			field.Add(counter)
			counter++
		case *Gauge:
			field.Set(gauge)
			gauge++
		}
	}
	db.ApplyDelay.Observe(0.001)
	db.SyncTime.Observe(0.002)
	m.LogSync.Observe(0.003)
	m.GuardFences.Add(25)
	got := scrape(t, m)
	golden := filepath.Join("testdata", "scrape.txt")
	if os.Getenv("LSNODE_GOLDEN") == "1" {
		if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("scrape differs from %s:\n%s", golden, got)
	}
}

func TestDatabaseIsForgotten(t *testing.T) {
	m := New(sources())
	old := m.Database("app")
	old.Gaps.Inc()
	if m.Database("app") != old {
		t.Error("a second call returned other metrics")
	}
	const row = `lsnode_gaps_total{database="app"} 1`
	if got := scrape(t, m); !strings.Contains(got, row) {
		t.Errorf("no %s", row)
	}
	m.Forget("app")
	old.Gaps.Inc()
	if got := scrape(t, m); strings.Contains(got, row) || strings.Contains(got, `lsnode_wal_kept_seconds{database="app"}`) ||
		strings.Contains(got, `lsnode_apply_seconds_count{database="app"}`) {
		t.Errorf("still there: %s", got)
	}
	if m.Database("app") == old {
		t.Error("the forgotten metrics came back")
	}
}

// The metrics follow Prometheus conventions for units, suffixes and help text. Also, a gauge named X must not
// coexist with a counter named X_total. OpenMetrics strips the _total suffix, so the two names would collide.
func TestConventions(t *testing.T) {
	m := New(sources())
	m.Database("app")
	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, httptest.NewRequest("GET", "/metrics", nil))
	problems, err := promlint.New(strings.NewReader(w.Body.String())).Lint()
	if err != nil {
		t.Fatal(err)
	}
	for _, p := range problems {
		if strings.HasPrefix(p.Metric, "lsnode_") {
			t.Errorf("%s: %s", p.Metric, p.Text)
		}
	}
	families := map[string]bool{}
	for line := range strings.Lines(w.Body.String()) {
		if words := strings.Fields(line); len(words) == 4 && words[1] == "TYPE" && strings.HasPrefix(words[2], "lsnode_") {
			family := strings.TrimSuffix(words[2], "_total")
			if families[family] {
				t.Errorf("two families are called %s", family)
			}
			families[family] = true
		}
	}
	if len(families) < 20 {
		t.Errorf("only %d families were looked at", len(families))
	}
}

// Histogram assigns values to buckets exactly as the Prometheus client library does, including values on a
// bound and above the last bound.
func TestHistogramCountsAsTheLibraryDoes(t *testing.T) {
	var ours Histogram
	theirs := prometheus.NewHistogram(prometheus.HistogramOpts{Name: "x", Buckets: buckets()})
	compare := func() {
		t.Helper()
		count, sum, below := ours.Values()
		var m dto.Metric
		if err := theirs.Write(&m); err != nil {
			t.Fatal(err)
		}
		if h := m.Histogram; count != h.GetSampleCount() || sum != h.GetSampleSum() || len(below) != len(h.Bucket) {
			t.Errorf("%d observations of %g in %d buckets, want %v", count, sum, len(below), h)
		}
		for _, b := range m.Histogram.Bucket {
			if below[b.GetUpperBound()] != b.GetCumulativeCount() {
				t.Errorf("%d up to %g, want %d", below[b.GetUpperBound()], b.GetUpperBound(), b.GetCumulativeCount())
			}
		}
	}
	compare()
	for _, v := range append(buckets(), 0, 0.000_05, 0.000_11, 3, 1000) {
		ours.Observe(v)
		theirs.Observe(v)
		compare()
	}
}

// Concurrent updates are not lost, even during a scrape.
func TestConcurrentCounting(t *testing.T) {
	m := New(sources())
	db := m.Database("app")
	var wg sync.WaitGroup
	for range 4 {
		wg.Go(func() {
			for range 1000 {
				db.Gaps.Inc()
				db.HoldTime.Add(0.5)
				db.SyncTime.Observe(1)
			}
		})
	}
	scrape(t, m)
	wg.Wait()
	got := scrape(t, m)
	for _, row := range []string{
		`lsnode_gaps_total{database="app"} 4000`, `lsnode_wal_hold_seconds_total{database="app"} 2000`,
		`lsnode_sync_seconds_count{database="app"} 4000`, `lsnode_sync_seconds_sum{database="app"} 4000`,
	} {
		if !strings.Contains(got, row+"\n") {
			t.Errorf("no %s in\n%s", row, got)
		}
	}
}

// The metrics of an idle database must be small, because a node may have thousands of them.
func TestIdleDatabaseIsSmall(t *testing.T) {
	const most, many = 1024, 1000 // Allow at most 1024 bytes for each of 1000 databases.
	m := New(sources())
	heap := func() uint64 {
		var s runtime.MemStats
		runtime.GC()
		runtime.GC() // pooled buffers survive one collection
		runtime.ReadMemStats(&s)
		return s.HeapAlloc
	}
	before := heap()
	for i := range many {
		m.Database(fmt.Sprintf("d%05d", i)).Gaps.Value()
	}
	scrape(t, m)
	after := heap()
	if after > before+many*most {
		t.Errorf("%d bytes for each, want at most %d", (after-before)/many, most)
	}
	runtime.KeepAlive(m)
}
