package cli

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// archivingHost is a sandbox with a running node, whose database has the rows "kept" and "private" in table t.
type archivingHost struct {
	host
	t       *testing.T
	node    *exec.Cmd
	archive string
}

func newArchivingHost(t *testing.T) *archivingHost {
	t.Helper()
	testenv.Tool(t, "sqlite3")
	h := &archivingHost{host: host{dir: t.TempDir()}, t: t}
	h.do(`mkdir /srv/app; sqlite3 /srv/app/app.db "CREATE TABLE t(id INTEGER PRIMARY KEY, x);
		INSERT INTO t(x) VALUES('kept'), ('private')"`)
	h.start("file:///mnt/backup/old")
	return h
}

// start runs the node, and waits until the archive has its commits.
func (h *archivingHost) start(archive string) {
	h.t.Helper()
	h.archive = archive
	h.node, _ = startProgram(h.t, shellWords(h.mapPaths("run --name n1 --data-dir /var/lib/lsnode --db /srv/app/app.db"+
		" --listen 127.0.0.1:0 --http 127.0.0.1:0 --archive "+archive))...)
	await(h.t, "archive the database", func(context.Context) error {
		_, err := h.run(h.t, block{lines: []string{"lsnode sync app --archived"}})
		return err
	})
}

// do runs commands that must succeed. As on an installed host, they find the archive without a flag.
func (h *archivingHost) do(lines ...string) string {
	h.t.Helper()
	out, err := h.run(h.t, block{lines: append([]string{"export LSNODE_ARCHIVE=" + h.archive}, lines...)})
	if err != nil {
		h.t.Fatalf("%q: %v", lines, err)
	}
	return out
}

// commit runs sql as the application, and waits until it is archived.
func (h *archivingHost) commit(sql string) {
	h.t.Helper()
	h.do(`sqlite3 -cmd '.timeout 5000' /srv/app/app.db "`+sql+`"`, "lsnode sync app --archived")
}

// expectRestore checks the rows that a restore with these flags returns.
func (h *archivingHost) expectRestore(flags, want string) {
	h.t.Helper()
	h.do("lsnode restore app --force -o copy.db " + flags)
	if got := dbtest.TrySQLite(filepath.Join(h.dir, "copy.db"), "SELECT group_concat(x) FROM t"); got != want {
		h.t.Errorf("restore %s: the rows are %q, want %q", flags, got, want)
	}
}

// commandsUnder returns the first code block after a page's heading.
func commandsUnder(t *testing.T, path, heading string) []string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(root, path))
	testenv.Must(t, err)
	_, section, _ := strings.Cut(string(text), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	blocks := parsePage(path, section).blocks
	if len(blocks) == 0 {
		t.Fatalf("%s has no commands under %q", path, heading)
	}
	return blocks[0].lines
}

// The README's commands work on an archive that is seconds old, and keep a later write.
func TestPageUndoesDeletion(t *testing.T) {
	t.Parallel()
	h := newArchivingHost(t)
	h.commit("DELETE FROM t WHERE id = 1")
	h.commit("INSERT INTO t(x) VALUES('later')")
	commands := commandsUnder(t, "README.md", "Undo a mistake")
	summary := h.do(commands[0])
	txid := regexp.MustCompile(`--txid (\d+)`).FindStringSubmatch(summary)
	if txid == nil {
		t.Fatalf("the summary names no transaction:\n%s", summary)
	}
	h.do(strings.ReplaceAll(strings.Join(commands[1:], "\n"), "TXID", txid[1]), "lsnode sync app --archived")
	h.expectRestore("", "kept,private,later")
}

// A deleted row's bytes stay in new backups until the reference's commands have run.
func TestPageErasesDeletedContent(t *testing.T) {
	t.Parallel()
	h := newArchivingHost(t)
	h.commit("PRAGMA secure_delete = OFF; DELETE FROM t WHERE id = 2")
	h.expectRestore("", "kept")
	h.do("grep -q private copy.db")
	h.do(commandsUnder(t, "docs/reference/archive.md", "Erase data from the backups")...)
	h.expectRestore("", "kept")
	h.do("! grep -q private copy.db")
}

// The steps of "Move to another bucket" in docs/reference/archive.md keep the history, and the commits since the copy.
func TestPageMovesArchiveWithHistory(t *testing.T) {
	t.Parallel()
	h := newArchivingHost(t)
	h.commit("INSERT INTO t(x) VALUES('before')")
	await(t, "copy the archive, whose temporary files can vanish", func(context.Context) error {
		_, err := h.run(t, block{lines: []string{"cp -aT /mnt/backup/old /mnt/backup/new"}})
		return err
	})
	h.commit("INSERT INTO t(x) VALUES('between')")
	testenv.Must(t, h.node.Process.Signal(syscall.SIGTERM))
	testenv.Must(t, h.node.Wait())
	h.start("file:///mnt/backup/new")
	h.do("rm -r /mnt/backup/old")
	h.commit("INSERT INTO t(x) VALUES('after')")
	h.expectRestore("--txid 1", "kept,private")
	h.expectRestore("", "kept,private,before,between,after")
}
