package dbfile

import (
	"bytes"
	"context"
	"os"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/pagesum"
)

func TestInspectorFindsChangedPagesAndWhetherTheLogHasThem(t *testing.T) {
	for name, c := range map[string]struct {
		sql       string
		differing []uint32
		inLog     bool
	}{
		"unchanged":     {"SELECT 1", nil, true},
		"logged page":   {"INSERT INTO t VALUES(9)", []uint32{2}, true},
		"header change": {"PRAGMA user_version = 9", nil, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newLoggedWAL(t)
			w.exec(c.sql)
			s := observation{last: w.last.Post}
			testenv.Must(t, w.inspect.compareWithLog(t.Context(), &s))
			if !slices.Equal(s.differing, c.differing) {
				t.Errorf("differing pages = %v, want %v", s.differing, c.differing)
			}
			inLog, err := w.inspect.logSuffices(t.Context())
			testenv.Must(t, err)
			if inLog != c.inLog {
				t.Errorf("logSuffices() = %t, want %t", inLog, c.inLog)
			}
			if w.inspect.tableAt(w.last.Post) == nil {
				t.Error("the inspection has changed the page checksums")
			}
		})
	}
}

func TestOnlyAnIntactReplicasFirstPageNeedsNoConnection(t *testing.T) {
	const newHeader = "PRAGMA user_version = 9"
	for name, c := range map[string]struct {
		sql    string
		happen func(*loggedWAL)
		direct bool
	}{
		"in the main file":   {"SELECT 1", func(*loggedWAL) {}, true},
		"in the WAL":         {"PRAGMA user_version = 8; " + newHeader, func(*loggedWAL) {}, true},
		"checkpointed":       {newHeader + "; PRAGMA wal_checkpoint", func(*loggedWAL) {}, true},
		"unlogged header":    {"SELECT 1", func(w *loggedWAL) { w.exec(newHeader) }, false},
		"unlogged size":      {"CREATE TABLE more(a)", func(*loggedWAL) {}, false},
		"damaged main file":  {newHeader, func(w *loggedWAL) { w.damage(w.File.Main(), 0) }, false},
		"emptied main file":  {newHeader, func(w *loggedWAL) { testenv.Must(w.t, w.File.Main().Truncate(0)) }, false},
		"file left its path": {newHeader, func(w *loggedWAL) { testenv.Must(w.t, os.Rename(w.Path, w.Path+".old")) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newLoggedWAL(t)
			w.exec(c.sql)
			want, _, err := w.inspect.firstPage(t.Context())
			testenv.Must(t, err)
			update := w.Table.Begin(w.Table.PageCount(), nil)
			update.Set(1, pagesum.Page(1, want))
			update.Commit(w.last.Post)
			c.happen(w)
			noConnection, cancel := context.WithCancel(t.Context())
			cancel()
			got, _, err := w.inspect.replicaFirstPage(noConnection)
			if direct := err == nil; direct != c.direct || direct && !bytes.Equal(got, want) {
				t.Errorf("read directly: %t, want %t; same as SQLite's page: %t; error: %v", direct, c.direct, bytes.Equal(got, want), err)
			}
		})
	}
}
