package extension

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestSingleConnectionWithSharedCacheWaits(t *testing.T) {
	node := &scriptedNode{}
	path := filepath.Join(t.TempDir(), "app")
	startServer(t, node, path)
	db := connect(t, "file:"+path+"?cache=shared")
	run(t, db, "CREATE TABLE t(x)")
	node.onNextConfirm(func() error { return errNoMajority })
	mustFail(t, db, "without a majority", "INSERT INTO t VALUES(1)")
	run(t, db, "INSERT INTO t VALUES(2)")
}

func TestSecondConnectionIsRefusedOnlyIfItSharesAWritableFile(t *testing.T) {
	library := installLibrary(t)
	for _, tt := range []struct {
		name, main, attached string // FILE stands for the path of a database
		refused              bool
	}{
		{"shared file", "file:FILE?cache=shared", "", true},
		{"shared file beside memory", "file:FILE?cache=shared", ":memory:", true},
		{"private file", "file:FILE", "", false},
		{"read-only file", "file:FILE?cache=shared&mode=ro", "", false},
		{"shared memory", "file::memory:?cache=shared", "", false},
		{"shared memory with a name", "file:FILE?mode=memory&cache=shared", "", false},
		{"attached shared file", "file:FILE.other", "file:FILE?cache=shared", true},
		{"shared immutable file", "file:FILE?immutable=1&cache=shared", "", false},
		{"attached read-only file", "file:FILE.other", "file:FILE?mode=ro&cache=shared", false},
		{"shared file beside a read-only one", "file:FILE.other?cache=shared", "file:FILE?mode=ro&cache=shared", true},
		{"attached shared memory", "file:FILE", "file::memory:?cache=shared", false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			path := filepath.Join(t.TempDir(), "app")
			open := func(main, attached string) *sqlite3.SQLiteConn {
				opened, err := (&sqlite3.SQLiteDriver{}).Open(strings.Replace(main, "FILE", path, 1))
				testenv.Must(t, err)
				c := opened.(*sqlite3.SQLiteConn)
				t.Cleanup(func() { c.Close() })
				if attached != "" {
					_, err = c.Exec("ATTACH '"+strings.Replace(attached, "FILE", path, 1)+"' AS attached", nil)
					testenv.Must(t, err)
				}
				return c
			}
			open("FILE", "") // creates the file

			first := open(tt.main, tt.attached)
			testenv.Must(t, first.LoadExtension(library, "sqlite3_lsnode_init"))
			second := open(tt.main, tt.attached)
			err := second.LoadExtension(library, "sqlite3_lsnode_init")
			if !tt.refused {
				testenv.Must(t, err)
				return
			}
			if err == nil || !strings.Contains(err.Error(), "cache=shared") {
				t.Fatalf("loading returned %v, want an error that names the option", err)
			}
			testenv.Must(t, errors.Join(first.Close(), second.LoadExtension(library, "sqlite3_lsnode_init")))
		})
	}
}

// Unlike the SQLite that this test links, the system's may return a path for such a database.
func TestSharedDatabaseOfMemoryVFSIsAccepted(t *testing.T) {
	testenv.Extended(t, "starts a process")
	const script = `
import sqlite3, sys
connections = [sqlite3.connect("file:/app?vfs=memdb&cache=shared", uri=True) for _ in range(2)]
for db in connections:
	db.enable_load_extension(True)
	db.load_extension(sys.argv[1])
`
	runProgram(t, testenv.Python(t), "-c", script, installLibrary(t))
}

func TestThreadsWithSharedCacheConfirmNothingWithoutMajority(t *testing.T) {
	t.Parallel()
	for _, sanitizers := range []string{memorySanitizers, threadSanitizer} {
		t.Run(sanitizers, func(t *testing.T) {
			program, extension := buildSanitized(t, "shared", sanitizers)
			testenv.Tool(t, "setarch")
			path := filepath.Join(t.TempDir(), "rejecting")
			startServer(t, &rejectingNode{}, path)
			// The thread sanitizer cannot start under the address randomization of some kernels.
			runProgram(t, "setarch", "-R", program, extension, path)
		})
	}
}

func TestOmittedSQLiteFunctionsCauseNoCrash(t *testing.T) {
	t.Parallel()
	program, extension := buildSanitized(t, "omitted", memorySanitizers)
	for option, want := range map[string]string{
		"TRACE":               "built with SQLITE_OMIT_TRACE",
		"WAL":                 "built with SQLITE_OMIT_WAL",
		"COMPILEOPTION_DIAGS": "ok\n",
	} {
		if got := runProgram(t, program, extension, filepath.Join(t.TempDir(), "app"), option); !strings.Contains(got, want) {
			t.Errorf("with SQLITE_OMIT_%s, the output is %q, want %q", option, got, want)
		}
	}
}
