package daemon

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
)

// logBuffer collects log output. A test can read it while the node writes to it.
type logBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *logBuffer) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

// On a configuration reload, a running node applies new databases and archive intervals, and logs the settings
// that it cannot change. It ignores an invalid configuration.
func TestReload(t *testing.T) { virtualtest.Run(t, testReload) }

func testReload(t *testing.T) {
	dir := t.TempDir()
	first, second := filepath.Join(dir, "app.db"), filepath.Join(dir, "more.db")
	dbtest.CreateTable(t, first)
	dbtest.CreateTable(t, second)
	reload := make(chan Config)
	cfg := Config{
		Name: "n1", DataDir: filepath.Join(dir, "n1"), Databases: []Database{{Path: first}}, Reload: reload,
		Archive: "file://" + filepath.Join(dir, "archive"), ArchivePolicy: policy.Policy{Segment: 20 * time.Minute, Compaction: []time.Duration{time.Hour}},
		Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0",
	}
	log := new(logBuffer)
	cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	n := startWith(t, cfg)
	states := func() map[string]api.State {
		var st api.Status
		if err := json.Unmarshal([]byte(n.get("/v1/status")), &st); err != nil {
			return nil
		}
		all := map[string]api.State{}
		for _, d := range st.Databases {
			all[d.Name] = d.State
		}
		return all
	}
	n.waitFor("a term as primary", func() bool { return states()["app"] == api.StatePrimary })

	wrong := cfg
	wrong.Databases, wrong.LogBytes = append(wrong.Databases, Database{Path: second}), 1
	reload <- wrong
	n.waitFor("refusal", func() bool { return strings.Contains(log.String(), "keeping the current one") })
	if _, ok := states()["more"]; ok {
		t.Error("a part of a wrong configuration was applied")
	}

	n.waitFor("the first backup", func() bool { return n.metric(`lsnode_archive_snapshots_total{database="app"}`) > 0 })
	dbtest.SQLite(t, first, "INSERT INTO t VALUES(1)")
	n.waitFor("a backlog", func() bool { return n.metric(`lsnode_archive_backlog_transactions{database="app"}`) > 0 })
	if n.metric(`lsnode_archive_segments_total{database="app"}`) > 0 {
		t.Error("archived before the interval")
	}
	next := cfg
	next.Databases, next.ArchivePolicy.Segment, next.Exec = append(next.Databases, Database{Path: second}), 10*time.Millisecond, "true"
	reload <- next
	n.waitFor("second database", func() bool { return states()["more"] == api.StatePrimary })
	n.waitFor("an archive within the new interval", func() bool {
		return n.metric(`lsnode_archive_backlog_transactions{database="app"}`) == 0 && n.metric(`lsnode_archive_txid{database="app"}`) > 0
	})
	n.waitFor("word of what can't change", func() bool {
		return strings.Contains(log.String(), "cannot change while the node runs") && strings.Contains(log.String(), "setting=exec\n")
	})
	if strings.Contains(log.String(), "setting=log-bytes") {
		t.Errorf("the refused configuration counts: %s", log)
	}
}
