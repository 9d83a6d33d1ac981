package consensus

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

const (
	testEntries = 120
	testBatch   = 20
)

// logVersions returns the content of a log file after each of its commits.
func logVersions(t *testing.T) (versions [][]byte) {
	dir := t.TempDir()
	store, err := openStore(dir, false)
	testenv.Must(t, err)
	defer store.Close()
	var batch []*raft.Log
	for index := range uint64(testEntries) {
		batch = append(batch, &raft.Log{Index: index + 1, Term: 1, Data: bytes.Repeat([]byte{'x'}, 100)})
		if len(batch) < testBatch {
			continue
		}
		testenv.Must(t, store.StoreLogs(batch))
		content, err := os.ReadFile(filepath.Join(dir, logFile))
		testenv.Must(t, err)
		versions, batch = append(versions, content), nil
	}
	return versions
}

// isRejected opens a member's log with the given content. Any error must name the file and the remedy.
func isRejected(t *testing.T, dir string, content []byte) bool {
	t.Helper()
	path := filepath.Join(dir, logFile)
	testenv.Must(t, os.RemoveAll(path)) // a panic in bbolt can leave the file locked
	if content != nil {
		testenv.Must(t, os.WriteFile(path, content, 0o600))
	}
	store, err := openStore(dir, true)
	if err == nil {
		testenv.Must(t, store.Close())
		return false
	}
	if text := err.Error(); !strings.Contains(text, path+" is damaged") || !strings.Contains(text, damageRemedy) {
		t.Errorf("error = %q, want the file and the remedy", text)
	}
	return true
}

func TestDamagedLogIsRejected(t *testing.T) {
	versions, page := logVersions(t), os.Getpagesize()
	intact := versions[len(versions)-1]
	if isRejected(t, t.TempDir(), intact) {
		t.Error("an intact log is rejected")
	}
	for name, content := range map[string][]byte{
		"missing":         nil,
		"empty":           {},
		"one byte":        {1},
		"zeros":           make([]byte, len(intact)),
		"zeros in pages":  append(slices.Clone(intact[:2*page]), make([]byte, len(intact)-2*page)...),
		"truncated":       intact[:4*page],
		"garbled entries": bytes.ReplaceAll(intact, []byte("Index"), []byte("Andex")),
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if !isRejected(t, dir, content) {
				t.Fatal("the log is accepted")
			}
			if after, _ := os.ReadFile(filepath.Join(dir, logFile)); len(content) == 0 && len(after) > 0 {
				t.Error("the attempt has created a log, which the next start would accept")
			}
		})
	}
}

// A disk that ignores fsync can leave any page with zeros or earlier content. The page may also be unused.
func TestLostPageWriteCausesNoPanic(t *testing.T) {
	versions, page, dir := logVersions(t), os.Getpagesize(), t.TempDir()
	intact, rejected := versions[len(versions)-1], 0
	for at := 0; at < len(intact); at += page {
		tried := map[string]bool{string(intact[at : at+page]): true}
		for _, earlier := range append(versions, make([]byte, len(intact))) {
			if at >= len(earlier) || tried[string(earlier[at:at+page])] {
				continue
			}
			tried[string(earlier[at:at+page])] = true
			content := slices.Clone(intact)
			copy(content[at:], earlier[at:at+page])
			if isRejected(t, dir, content) {
				rejected++
			}
		}
	}
	if rejected == 0 {
		t.Error("no damage was detected")
	}
}

func TestLogWithAMissingEntryIsRejected(t *testing.T) {
	dir := t.TempDir()
	store, err := openStore(dir, false)
	testenv.Must(t, err)
	testenv.Must(t, store.StoreLogs([]*raft.Log{{Index: 1}, {Index: 3}}))
	testenv.Must(t, store.Close())
	if _, err := openStore(dir, true); err == nil || !strings.Contains(err.Error(), "is damaged: entry 2") {
		t.Errorf("openStore() = %v, want the missing entry", err)
	}
}
