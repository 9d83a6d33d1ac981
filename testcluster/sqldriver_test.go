package testcluster_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sqldriver"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// opener is a driver.Connector for a driver that is not registered with database/sql.
type opener struct {
	d    driver.Driver
	path string
}

func (o opener) Connect(context.Context) (driver.Conn, error) { return o.d.Open(o.path) }
func (o opener) Driver() driver.Driver                        { return o.d }

// TestDriverSurvivesSwitchover checks that a database/sql pool opened on a follower can write after that node
// becomes primary. The pool uses package sqldriver and does not load lsnode's SQLite extension.
func TestDriverSurvivesSwitchover(t *testing.T) {
	t.Parallel()
	w := started(t, time.Minute, testcluster.Options{Size: 3, Args: calm})
	n := w.Nodes[(slices.Index(w.Nodes, w.primary())+1)%3]
	client, err := api.LocalClient(n.DataDir)
	testenv.Must(w.t, err)
	syncer := client.Syncer(testcluster.DatabaseName, 30*time.Second)
	db := sql.OpenDB(opener{sqldriver.Wrap(&sqlite3.SQLiteDriver{}, func(ctx context.Context) error {
		_, err := syncer.Sync(ctx)
		return err
	}), n.DB(testcluster.DatabaseName)})
	db.SetMaxIdleConns(4)
	t.Cleanup(func() { _, _ = db.Close(), syncer.Close() })
	var conns []*sql.Conn
	for range 4 { // hold four connections at the same time to fill the pool
		c, err := db.Conn(w.ctx)
		testenv.Must(w.t, err)
		testenv.Must(w.t, c.QueryRowContext(w.ctx, "SELECT count(*) FROM item").Scan(new(int)))
		conns = append(conns, c)
	}
	for _, c := range conns {
		testenv.Must(w.t, c.Close())
	}
	if _, err := db.Exec("INSERT INTO item(n) VALUES(1)"); err == nil || !strings.Contains(err.Error(), "readonly database") {
		t.Errorf("a write to a copy: %v", err)
	}
	w.makePrimary(n)
	for range 8 {
		_, err := db.Exec("INSERT INTO item(n) VALUES(2)")
		testenv.Must(w.t, err)
	}
}

// TestDriversInGo checks that the pure Go drivers modernc and ncruces, wrapped by package sqldriver,
// survive a switchover and a failover.
func TestDriversInGo(t *testing.T) {
	if !long() {
		t.Skip("SQLite is compiled as Go twice: LSNODE_LONG=1")
	}
	t.Parallel()
	w := newWorld(t, 5*time.Minute, testcluster.Options{Size: 3, Args: calm})
	old, n := w.Nodes[0], w.Nodes[1]
	n.Args = append(slices.Clone(n.Args), "--priority", "1")
	path := filepath.Join(w.Dir, "drivers")
	compile := exec.CommandContext(w.ctx, "go", "build", "-o", path, ".")
	compile.Dir = filepath.Join("..", "tools", "drivers")
	if output, err := compile.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, output)
	}
	testenv.Must(w.t, w.Start(w.ctx))
	w.makePrimary(old)
	var programs []*program
	for _, name := range []string{"modernc", "ncruces"} {
		programs = append(programs, w.startProgram(name, path, name, n.DB(testcluster.DatabaseName), n.DataDir))
	}
	w.checkSurvivesFailover(old, n, programs)
	for _, first := range []string{"transaction " + insert, "query " + insert + " RETURNING n"} {
		w.makePrimary(w.Nodes[2])
		expectReplies(programs, "ok", "SELECT count(*) FROM item")
		w.makePrimary(n)
		expectReplies(programs, "ok", first)
	}
}
