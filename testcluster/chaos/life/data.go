package life

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/oracle"
)

// anyBook returns one of the databases: the one that is always written to as often as all others.
func (l *life) anyBook() *book {
	if l.rng.IntN(2) == 0 {
		return l.books[0]
	}
	return l.books[l.rng.IntN(len(l.books))]
}

// where returns the path of a database on a node.
func (l *life) where(ctx context.Context, n *testcluster.Node, b *book) (string, error) {
	if b == l.books[0] {
		return n.DB(b.name), nil
	}
	s, err := n.Status(ctx)
	return s.Database(b.name).Path, err
}

// sql runs statements on the primary, on a new connection: again if there is another primary
// meanwhile.
func (l *life) sql(ctx context.Context, b *book, statements ...string) error {
	for {
		primary, err := l.WaitPrimary(ctx)
		if err != nil {
			return err
		}
		path, err := l.where(ctx, primary, b)
		if err != nil {
			return err
		}
		c, err := app.Open(path, app.Settings{Busy: 10 * time.Second})
		if err != nil {
			return err
		}
		for _, s := range statements {
			if err = c.Exec(s); err != nil {
				err = fmt.Errorf("%s on %s: %w", s, primary, err)
				break
			}
		}
		if err = errors.Join(err, c.Close()); !app.IsReadonly(err) || ctx.Err() != nil {
			return err
		}
	}
}

// commit has an application make a few commits to a database that nobody else writes to.
func (l *life) commit(ctx context.Context, b *book) error {
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	path, err := l.where(ctx, primary, b)
	if err != nil {
		return err
	}
	l.workers++
	c, err := l.Apps.Start("bank", "--db", path, "--reopen", "--retry", "50ms", "--count", "3", "--worker",
		fmt.Sprint(l.workers),
		"--seed", fmt.Sprint(l.plan.Seed), "--oracle", l.record(b.name, l.workers))
	if err != nil {
		return err
	}
	defer c.Kill()
	_, err = c.WaitFor(ctx, "commits to "+b.name, func(r app.Report) bool { return r.Done })
	return err
}

// register adds a database that there was not before.
func (l *life) register(ctx context.Context) error {
	l.registered++
	b := newBook(fmt.Sprintf("more%d", l.registered))
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	path := filepath.Join(filepath.Dir(primary.DB(testcluster.DatabaseName)), b.name+".db")
	if err := app.Prepare(path, l.Accounts); err != nil {
		return err
	}
	if _, err := primary.Run(ctx, "register", b.name+"="+path); err != nil {
		return err
	}
	l.books = append(l.books, b)
	return nil
}

func (l *life) unregister(ctx context.Context) error {
	i := 1 + l.rng.IntN(len(l.books)-1)
	b := l.books[i]
	b.paths = map[*testcluster.Node]string{}
	for _, n := range l.Nodes {
		path, err := l.where(ctx, n, b)
		if err != nil {
			return err
		}
		b.paths[n] = path
	}
	if _, err := l.tell(ctx, "unregister", b.name); err != nil {
		return err
	}
	l.books = slices.Delete(l.books, i, i+1)
	l.unregistered = append(l.unregistered, b)
	return nil
}

// registerAgain has a database go on that was unregistered, from a host that has had it.
func (l *life) registerAgain(ctx context.Context) error {
	i := l.rng.IntN(len(l.unregistered))
	b := l.unregistered[i]
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	if b.paths[primary] == "" { // it has come since
		had := slices.IndexFunc(l.Nodes, func(n *testcluster.Node) bool { return b.paths[n] != "" })
		if had < 0 {
			l.note("no host has %s any more", b.name)
			l.unregistered = slices.Delete(l.unregistered, i, i+1)
			return nil
		}
		if _, err := l.tell(ctx, "switchover", "--to", l.Nodes[had].Name); err != nil {
			return err
		}
		if primary, err = l.WaitPrimary(ctx); err != nil {
			return err
		}
	}
	if _, err := primary.Run(ctx, "register", b.name+"="+b.paths[primary]); err != nil {
		return err
	}
	l.books, l.unregistered = append(l.books, b), slices.Delete(l.unregistered, i, i+1)
	return nil
}

// once has all hosts call the same migration, which one of them is to run.
func (l *life) once(ctx context.Context) error {
	l.onces++
	id := fmt.Sprintf("release-%d", l.onces)
	// It bears to be run again, as where another node takes over halfway.
	migration := fmt.Sprintf("INSERT INTO item(n, body) SELECT %d, 'once' WHERE NOT EXISTS (SELECT * FROM item WHERE body='once' AND n=%d)",
		l.onces, l.onces)
	var hosts errgroup.Group
	for _, n := range l.Nodes {
		hosts.Go(func() error {
			cmd := exec.CommandContext(ctx, n.Binary, "once", "--data-dir", n.DataDir, "--id", id, "--retry", "--",
				"sqlite3", "-cmd", ".timeout 10000", "app/app.db", migration)
			cmd.Dir = filepath.Dir(n.DataDir)
			if out, err := cmd.CombinedOutput(); err != nil {
				return fmt.Errorf("once on %s: %w: %s", n, err, out)
			}
			return nil
		})
	}
	if err := hosts.Wait(); err != nil {
		return err
	}
	for _, n := range l.Nodes {
		var times int
		c, err := app.Open(n.DB(testcluster.DatabaseName), app.Settings{Busy: 10 * time.Second})
		if err != nil {
			return err
		}
		err = c.Row(fmt.Sprintf("SELECT count(*) FROM item WHERE body='once' AND n=%d", l.onces), &times)
		if err := errors.Join(err, c.Close()); err != nil || times != 1 {
			return fmt.Errorf("the migration ran %d times as %s has it: %w", times, n, err)
		}
	}
	return nil
}

func (l *life) schema(ctx context.Context) error {
	table := fmt.Sprintf("extra%d", l.rng.IntN(3))
	create := "CREATE TABLE IF NOT EXISTS " + table + "(a, b)"
	changes := [][]string{
		{create, "INSERT INTO " + table + "(a, b) VALUES(1, randomblob(5000))"},
		{create, fmt.Sprintf("ALTER TABLE %s ADD COLUMN c%d", table, l.rng.Uint64())},
		{"DROP TABLE IF EXISTS " + table},
		{"CREATE INDEX IF NOT EXISTS item_n ON item(n)"},
		{"DROP INDEX IF EXISTS item_n"},
	}
	return l.sql(ctx, l.anyBook(), changes[l.rng.IntN(len(changes))]...)
}

func (l *life) vacuum(ctx context.Context) error { return l.sql(ctx, l.anyBook(), "VACUUM") }

// bulk makes a large commit, and perhaps takes it away again.
func (l *life) bulk(ctx context.Context) error {
	statements := []string{fmt.Sprintf(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<%d)
		INSERT INTO item(n, body) SELECT -1, hex(randomblob(2000)) FROM n`, 100+l.rng.IntN(900)),
		"DELETE FROM item WHERE n=-1"}
	return l.sql(ctx, l.anyBook(), statements[:1+l.rng.IntN(2)]...)
}

func (l *life) checkpoint(ctx context.Context) error {
	return l.sql(ctx, l.anyBook(), "PRAGMA wal_checkpoint("+[]string{"PASSIVE", "FULL", "RESTART",
		"TRUNCATE"}[l.rng.IntN(4)]+")")
}

// backup copies a database by SQLite's own means from any node, to the same file each time.
func (l *life) backup(ctx context.Context) error {
	n, err := l.any(ctx)
	if err != nil {
		return err
	}
	b := l.books[0]
	path := filepath.Join(l.dir, "backup.db")
	if err := os.RemoveAll(path); err != nil {
		return err
	}
	c, err := app.Open(n.DB(b.name), app.Settings{Busy: 10 * time.Second})
	if err != nil {
		return err
	}
	if err := errors.Join(c.Exec("VACUUM INTO ?", path), c.Close()); err != nil {
		return fmt.Errorf("back %s up on %s: %w", b.name, n, err)
	}
	if l.saved, err = oracle.Rows(ctx, path); err != nil {
		return err
	}
	_, notes, err := l.noted(b)
	if err != nil {
		return err
	}
	return b.holds(notes, l.saved, b.moments[len(b.moments)-1].from)
}

// putBack gives a database the content of the backup, as the manual says.
func (l *life) putBack(ctx context.Context) error {
	b, primary := l.books[0], (*testcluster.Node)(nil)
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	from := app.Clock()
	cmd := exec.CommandContext(ctx, "sqlite3", "-bail", "-cmd", ".timeout 10000", primary.DB(b.name),
		".restore "+filepath.Join(l.dir, "backup.db"))
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("restore the backup on %s: %w: %s", primary, err, out)
	}
	rows := map[oracle.Key]bool{}
	for k := range maps.Keys(l.saved) {
		rows[k] = true
	}
	return l.wentBack(b, moment{from: math.MaxInt64, until: math.MaxInt64 / 2, rows: rows}, from, 0)
}

// wentBack notes that a database was put back to a moment since a time.
func (l *life) wentBack(b *book, m moment, since int64, behind time.Duration) error {
	until := app.Clock()
	_, notes, err := l.noted(b)
	if err != nil {
		return err
	}
	b.rolledBack(m, notes, since, until, behind)
	return nil
}

// quarantine does what the manual says of commits that a failover left behind: again what they
// did, and drop them.
func (l *life) quarantine(ctx context.Context) error {
	for _, n := range l.Nodes {
		out, err := tellNode(ctx, n, "quarantine list", "--json")
		if err != nil {
			return err
		}
		var entries []struct{ ID, Database, File string }
		if err := json.Unmarshal([]byte(out), &entries); err != nil {
			return fmt.Errorf("read %q: %w", out, err)
		}
		for _, e := range entries {
			i := slices.IndexFunc(l.books, func(b *book) bool { return b.name == e.Database })
			if i < 0 {
				continue
			}
			if err := l.again(ctx, n, l.books[i], e.ID); err != nil {
				return fmt.Errorf("quarantine %s on %s: %w", e.ID, n, err)
			}
		}
	}
	return nil
}

// again does again what the commits of an entry did.
func (l *life) again(ctx context.Context, n *testcluster.Node, b *book, id string) error {
	sql, err := tellNode(ctx, n, "quarantine show", id)
	if err != nil {
		return err
	}
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	path, err := l.where(ctx, primary, b)
	if err != nil {
		return err
	}
	for k, f := range b.fates { // it may have what was taken back
		if f == undone {
			b.fates[k] = free
		}
	}
	cmd := exec.CommandContext(ctx, "sqlite3", "-bail", "-cmd", ".timeout 10000", path)
	cmd.Stdin = strings.NewReader(sql)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	_, err = tellNode(ctx, n, "quarantine drop", id, "--yes")
	return err
}
