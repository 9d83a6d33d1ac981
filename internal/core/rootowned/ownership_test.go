package rootowned

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// An Advisor suggests chown only for permission errors on files that belong to root. The test's own user stands
// in for root, so that the test needs no privileges.
func TestAdvice(t *testing.T) {
	dir := t.TempDir()
	data, db := filepath.Join(dir, "data"), filepath.Join(dir, "my app.db")
	if err := errors.Join(os.Mkdir(data, 0o700), os.WriteFile(db, nil, 0o600), os.WriteFile(db+"-shm", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	denied := func(path string) error {
		return fmt.Errorf("start: %w", &fs.PathError{Op: "open", Path: path, Err: syscall.EACCES})
	}
	a := Advisor{dataDir: data, uid: 54321, root: os.Geteuid()}
	refusal := &sqlitedb.Refusal{Path: db, Reason: sqlitedb.NoAccess}
	forData, forFiles := "chown -R 54321 "+data, "chown 54321 '"+db+"' '"+db+"-shm'"
	for name, tt := range map[string]struct {
		advisor Advisor
		err     error
		want    string
	}{
		"in the data directory":     {a, denied(filepath.Join(data, "raft", "raft.db")), forData},
		"database":                  {a, refusal, forFiles},
		"files of another user":     {Advisor{dataDir: data, uid: 54321, root: 54322}, refusal, ""},
		"process is root":           {Advisor{dataDir: data, uid: a.root, root: a.root}, refusal, ""},
		"parent is never suggested": {Advisor{dataDir: data + "2", uid: 54321, root: a.root}, denied(data + "2"), ""},
		"another error":             {a, &fs.PathError{Op: "open", Path: data, Err: syscall.EIO}, ""},
	} {
		got := tt.advisor.Explain(tt.err)
		if !errors.Is(got, tt.err) || !strings.HasSuffix(got.Error(), tt.want) || tt.want == "" && got != tt.err {
			t.Errorf("%s: %v, want the suffix %q", name, got, tt.want)
		}
		var log strings.Builder
		tt.advisor.Logger(slog.New(slog.NewTextHandler(&log, nil))).With("node", "n1").Warn("failed", "error", tt.err)
		if !strings.Contains(log.String(), tt.want) || strings.Contains(log.String(), "advice=") != (tt.want != "") {
			t.Errorf("%s: logged %s", name, log.String())
		}
	}
	state := filepath.Join(data, "state", "app")
	if got := a.ExplainDatabase(refusal.Error(), db, state); !strings.HasSuffix(got, forData+" && "+forFiles) {
		t.Errorf("status: %s", got)
	}
	if got := a.ExplainDatabase("disk full", db, state); got != "disk full" {
		t.Errorf("status of another error: %s", got)
	}
	if err := a.Explain(nil); err != nil {
		t.Errorf("no error: %v", err)
	}
}

// The state directory's name is not a pattern.
func TestAdviceWithGlobCharacters(t *testing.T) {
	state := filepath.Join(t.TempDir(), `app[1]\x2d`)
	file := filepath.Join(state, "position")
	if err := errors.Join(os.Mkdir(state, 0o700), os.WriteFile(file, nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	a := Advisor{uid: 54321, root: os.Geteuid()}
	if got := a.ExplainDatabase(syscall.EACCES.Error(), "", state); !strings.Contains(got, shellword.Quote(file)) {
		t.Errorf("the advice omits %s: %s", file, got)
	}
}
