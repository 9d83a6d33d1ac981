package database

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/quarantine"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

// An application may write to a replica that is about to be overwritten, for example after "lsnode release"
// makes it writable. The node must first save those writes for the operator.
func TestWritesToAnUnrepairedCopyAreKept(t *testing.T) {
	t.Parallel()
	for how, open := range map[string]func(*testNode){
		"released": func(s *testNode) { testenv.Must(t, apply.Release(t.Context(), s.path)) },
		"made anew": func(s *testNode) {
			dbtest.Run(t, "rm", "-f", s.path, s.path+"-wal", s.path+"-shm")
			dbtest.CreateTable(t, s.path)
		},
	} {
		t.Run(how, func(t *testing.T) {
			t.Parallel()
			s, app := deposed(t)
			app.Kill()
			line := timelineOf(s.at(3))
			if repair, err := s.settle(line, false); err != nil || !repair {
				t.Fatalf("repair %t, %v", repair, err)
			}
			s.close()
			open(s)
			dbtest.SQLite(t, s.path, "INSERT INTO t VALUES(9)")
			want := dbtest.Rows(t, s.path)
			s.open()
			if repair, err := s.settle(line, false); err != nil || !repair && how == "released" {
				t.Errorf("repair %t, %v", repair, err)
			}
			entries, err := s.d.Quarantine.List()
			testenv.Must(t, err)
			if len(entries) != 2 {
				t.Fatalf("kept %+v", entries)
			}
			newest := slices.MaxFunc(entries, func(a, b quarantine.Entry) int { return a.Found.Compare(b.Found) })
			copies, err := filepath.Glob(filepath.Join(s.d.Quarantine.Path, "*", newest.File))
			testenv.Must(t, err)
			if !slices.ContainsFunc(copies, func(path string) bool { return dbtest.Rows(t, path) == want }) {
				t.Errorf("no copy of %v has the rows %s", copies, want)
			}
		})
	}
}
