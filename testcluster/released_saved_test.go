package testcluster_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// recordingWebhook acknowledges every request, and retains the bodies.
type recordingWebhook struct {
	mu     sync.Mutex
	bodies strings.Builder // guarded by mu
}

func (h *recordingWebhook) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // the sink repeats a broken request
	h.mu.Lock()
	defer h.mu.Unlock()
	h.bodies.Write(body)
}

func (h *recordingWebhook) has(text string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.Contains(h.bodies.String(), text)
}

// mountAtSrv gives the archive the URL with which it was saved, because its vote counts only there. Each command gets its own
// mount namespace from "ip netns exec".
func (s *releasedCluster) mountAtSrv() {
	script := fmt.Sprintf("#!/bin/sh\nmount --bind '%s' /srv && exec '%s' \"$@\"\n", s.dir, s.binary)
	s.binary, s.archive = filepath.Join(s.dir, "lsnode"), "file:///srv/archive"
	testenv.Must(s.t, os.WriteFile(s.binary, []byte(script), 0o755))
}

// TestSavedClusterContinues starts the clusters that testdata/released/save.sh saved with each release. Their second
// host was down, so the archive had voted. Tasks must not run again, and the sink and the change log must continue
// without a reset.
func TestSavedClusterContinues(t *testing.T) {
	t.Parallel()
	for _, release := range []string{"aea6dfb5", "e7aee1f8", testcluster.LatestRelease} {
		t.Run(release, func(t *testing.T) {
			if release != testcluster.LatestRelease {
				testenv.Extended(t, "it covers an earlier release")
			}
			t.Parallel()
			continueSavedCluster(t, release)
		})
	}
}

func continueSavedCluster(t *testing.T, release string) {
	s := unpackCluster(t, release+".tar.gz", testcluster.DatabaseName)
	s.mountAtSrv()
	for i, name := range []string{"n1", "n2"} {
		s.addNode(name, fmt.Sprintf("127.0.0.1:%d", 7401+i), "--archive-votes", "--changes", "app",
			"--changes-to", "crm=http://127.0.0.1:9000/#from=start&secret=whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw")
	}
	first, second := s.Nodes[0], s.Nodes[1]
	if snapshots, _ := filepath.Glob(filepath.Join(first.DataDir, "raft/snapshots/*/state.bin")); len(snapshots) == 0 {
		t.Fatal("the saved cluster has no Raft snapshot")
	}
	webhook := new(recordingWebhook)
	listener, err := s.Network.Hub().Listen("tcp", "127.0.0.1:9000")
	testenv.Must(t, err)
	server := &http.Server{Handler: webhook}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()

	// Only the archive's stored vote lets one host become primary.
	testenv.Must(t, s.StartNode(first))
	_, err = first.WaitFor(ctx, "the primary role", testcluster.IsPrimary)
	testenv.Must(t, err)
	testenv.Must(t, s.StartNode(second))
	testenv.Must(t, s.WaitSettled(ctx))

	// These commands would fail if they ran again.
	for id, table := range map[string]string{"in-snapshot": "first", "in-log": "second"} {
		if _, err := first.Run(ctx, "once", "--id", id, "--", "sqlite3", "n1/app.db", "CREATE TABLE "+table+"(v)"); err != nil {
			t.Errorf("task %s does not count as done: %v", id, err)
		}
	}

	s.rows(first.DB("app"), "INSERT INTO t(v) VALUES('upgraded')")
	testenv.Eventually(t, "the new row at the sink", func() bool { return webhook.has(`"upgraded"`) })
	if !webhook.has(`"pending"`) {
		t.Error("the sink skipped a row that the release had not delivered")
	}
	if webhook.has(`"delivered"`) {
		t.Error("the sink lost its offset, and repeated a delivered row")
	}

	_, err = s.WaitEqual(ctx, "app")
	testenv.Must(t, err)
	if got, want := s.rows(second.DB("app"), "SELECT group_concat(v) FROM t"), "delivered,pending,upgraded"; got != want {
		t.Errorf("the second host has the rows %q, want %q", got, want)
	}
}
