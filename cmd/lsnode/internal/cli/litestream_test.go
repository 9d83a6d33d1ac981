//go:build linux && cgo

package cli

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// litestreamDatabase is a database that the unmodified Litestream backs up to a directory.
type litestreamDatabase struct {
	t                 *testing.T
	binary, path, url string
}

func newLitestreamDatabase(t *testing.T) litestreamDatabase {
	t.Helper()
	if os.Getenv("LSNODE_LONG") != "1" {
		t.Skip("builds Litestream; LSNODE_LONG=1 runs it")
	}
	tool := exec.CommandContext(t.Context(), "go", "tool", "-n", "litestream")
	tool.Dir = filepath.Join(root, "tools", "litestream")
	binary, err := tool.Output()
	testenv.Must(t, err)
	t.Parallel() // only now, so that the tests do not compile Litestream concurrently
	dir := t.TempDir()
	return litestreamDatabase{t, strings.TrimSpace(string(binary)), filepath.Join(dir, "app.db"), "file://" + filepath.Join(dir, "replica")}
}

// commit runs SQL in the sqlite3 shell, and archives the result as one restore point.
func (d litestreamDatabase) commit(sql string) {
	d.t.Helper()
	if out, err := sqlite(d.t, d.path, "PRAGMA busy_timeout=10000; PRAGMA journal_mode=wal;"+sql); err != nil {
		d.t.Fatal(out, err)
	}
	if out, err := exec.CommandContext(d.t.Context(), d.binary, "replicate", "-once", d.path, d.url).CombinedOutput(); err != nil {
		d.t.Fatalf("%v: %s", err, out)
	}
}

// "lsnode changes --to" also works on a Litestream replica.
func TestChangedRowsInLitestream(t *testing.T) {
	d := newLitestreamDatabase(t)
	d.commit("CREATE TABLE orders(id INTEGER PRIMARY KEY, status); INSERT INTO orders VALUES(7,'open'),(8,'open')")
	before := time.Now()
	d.commit("UPDATE orders SET status='paid' WHERE id=7; DELETE FROM orders WHERE id=8")
	got := call(t, nil, nil, "changes", d.url, "--table", "orders", "--from", before.UTC().Format(time.RFC3339Nano), "--to", "now")
	if want := "orders 7: status open → paid\norders 8 deleted: id=8, status=open\n"; got.code != 0 || got.out != want {
		t.Errorf("exit %d, %s%s; want %s", got.code, got.out, got.err, want)
	}
}

func TestFindAndUndoInLitestream(t *testing.T) {
	d := newLitestreamDatabase(t)
	d.commit(`CREATE TABLE orders(id INTEGER PRIMARY KEY, status);
		CREATE TABLE items(id INTEGER PRIMARY KEY, order_id REFERENCES orders ON DELETE CASCADE);
		INSERT INTO orders VALUES(1,'open'),(2,'open'),(3,'open'); INSERT INTO items VALUES(10,1),(20,2),(30,3)`)
	d.commit("PRAGMA foreign_keys=ON; DELETE FROM orders WHERE id < 3")
	d.commit("UPDATE orders SET status='paid'; INSERT INTO orders VALUES(4,'new'); INSERT INTO items VALUES(40,4)")

	summary := call(t, nil, nil, "changes", d.url, "--from", "2d", "--to", "now", "--summary")
	command := regexp.MustCompile(`orders: 2 in 1 restore point.*\n.* lsnode (undo .*)`).FindStringSubmatch(summary.out)
	if summary.code != 0 || command == nil {
		t.Fatalf("want a summary with two deleted orders and a command, got %+v", summary)
	}
	undo := call(t, nil, nil, strings.Fields(command[1])...)
	if undo.code != 0 {
		t.Fatalf("%s: exit status %d, want 0: %s", command[1], undo.code, undo.err)
	}
	d.commit(undo.out)
	if _, err := sqlite(t, d.path, "\n"+undo.out); err == nil {
		t.Error("the SQL could be applied twice")
	}
	got, err := sqlite(t, d.path, "SELECT group_concat(items.id || status, ' ') FROM items CROSS JOIN orders ON orders.id = order_id")
	if want := "10open 20open 30paid 40new"; got != want || err != nil {
		t.Errorf("items = %q, %v, want %q", got, err, want)
	}
}
