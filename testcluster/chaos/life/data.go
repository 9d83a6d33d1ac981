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

// pickLedger picks a random database and returns its ledger, the record of its expected commits. It favors
// the first database, which is written continuously.
func (l *life) pickLedger() *ledger {
	if l.rng.IntN(2) == 0 {
		return l.ledgers[0]
	}
	return l.ledgers[l.rng.IntN(len(l.ledgers))]
}

// databasePath returns the path of a database on a node.
func (l *life) databasePath(ctx context.Context, n *testcluster.Node, b *ledger) (string, error) {
	if b == l.ledgers[0] {
		return n.DB(b.name), nil
	}
	s, err := n.Status(ctx)
	return s.Database(b.name).Path, err
}

// sql executes statements on a new connection to the primary's database. It starts over on a read-only error,
// which occurs if the node is no longer primary.
func (l *life) sql(ctx context.Context, b *ledger, statements ...string) error {
	for {
		primary, err := l.WaitPrimary(ctx)
		if err != nil {
			return err
		}
		path, err := l.databasePath(ctx, primary, b)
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

// commit runs an application that makes a few commits to a database that has no continuous writer.
func (l *life) commit(ctx context.Context, b *ledger) error {
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	path, err := l.databasePath(ctx, primary, b)
	if err != nil {
		return err
	}
	l.workers++
	c, err := l.Apps.Start("bank", "--db", path, "--reopen", "--retry", "50ms", "--count", "3", "--worker",
		fmt.Sprint(l.workers),
		"--seed", fmt.Sprint(l.plan.Seed), "--oracle", l.recordPath(b.name, l.workers))
	if err != nil {
		return err
	}
	defer c.Kill()
	_, err = c.WaitFor(ctx, "commits to "+b.name, func(r app.Report) bool { return r.Done })
	return err
}

// register creates a new database and registers it.
func (l *life) register(ctx context.Context) error {
	l.registered++
	return l.create(ctx, fmt.Sprintf("more%d", l.registered))
}

// create creates a database with the given name on the primary, and registers it.
func (l *life) create(ctx context.Context, name string) error {
	b := newLedger(name)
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
	l.ledgers = append(l.ledgers, b)
	return nil
}

func (l *life) unregister(ctx context.Context) error {
	i := 1 + l.rng.IntN(len(l.ledgers)-1)
	b := l.ledgers[i]
	b.paths = map[*testcluster.Node]string{}
	for _, n := range l.Nodes {
		path, err := l.databasePath(ctx, n, b)
		if err != nil {
			return err
		}
		b.paths[n] = path
	}
	if _, err := l.runOnPrimary(ctx, "unregister", b.name); err != nil {
		return err
	}
	l.ledgers = slices.Delete(l.ledgers, i, i+1)
	l.unregistered = append(l.unregistered, b)
	return nil
}

// registerAgain registers a previously unregistered database from a host that still has its file.
func (l *life) registerAgain(ctx context.Context) error {
	i := l.rng.IntN(len(l.unregistered))
	b := l.unregistered[i]
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	if b.paths[primary] == "" { // the primary joined after the database was unregistered
		had := slices.IndexFunc(l.Nodes, func(n *testcluster.Node) bool { return b.paths[n] != "" })
		if had < 0 {
			l.note("no host has %s any more", b.name)
			l.unregistered = slices.Delete(l.unregistered, i, i+1)
			return nil
		}
		if _, err := l.runOnPrimary(ctx, "switchover", "--to", l.Nodes[had].Name); err != nil {
			return err
		}
		if primary, err = l.WaitPrimary(ctx); err != nil {
			return err
		}
	}
	if _, err := primary.Run(ctx, "register", b.name+"="+b.paths[primary]); err != nil {
		return err
	}
	l.ledgers, l.unregistered = append(l.ledgers, b), slices.Delete(l.unregistered, i, i+1)
	return nil
}

// once runs the same migration, which inserts one row, through "lsnode once" on all running hosts. It
// checks that each of them then has exactly one such row.
func (l *life) once(ctx context.Context) error {
	l.migrations++
	id := fmt.Sprintf("release-%d", l.migrations)
	// The migration is idempotent, because it runs again if a failover interrupts it.
	migration := fmt.Sprintf("INSERT INTO item(n, body) SELECT %d, 'once' WHERE NOT EXISTS (SELECT * FROM item WHERE body='once' AND n=%d)",
		l.migrations, l.migrations)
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
		err = c.Row(fmt.Sprintf("SELECT count(*) FROM item WHERE body='once' AND n=%d", l.migrations), &times)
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
	return l.sql(ctx, l.pickLedger(), changes[l.rng.IntN(len(changes))]...)
}

func (l *life) vacuum(ctx context.Context) error { return l.sql(ctx, l.pickLedger(), "VACUUM") }

// bulk inserts many rows in one commit, and sometimes deletes them again.
func (l *life) bulk(ctx context.Context) error {
	statements := []string{fmt.Sprintf(`WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i+1 FROM n WHERE i<%d)
		INSERT INTO item(n, body) SELECT -1, hex(randomblob(2000)) FROM n`, 100+l.rng.IntN(900)),
		"DELETE FROM item WHERE n=-1"}
	return l.sql(ctx, l.pickLedger(), statements[:1+l.rng.IntN(2)]...)
}

func (l *life) checkpoint(ctx context.Context) error {
	return l.sql(ctx, l.pickLedger(), "PRAGMA wal_checkpoint("+[]string{"PASSIVE", "FULL", "RESTART",
		"TRUNCATE"}[l.rng.IntN(4)]+")")
}

// backup uses VACUUM INTO to copy the continuously written database from a random node, and checks the copy's
// rows. The copy replaces the previous backup.
func (l *life) backup(ctx context.Context) error {
	n, err := l.pickNode(ctx)
	if err != nil {
		return err
	}
	b := l.ledgers[0]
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
	if l.backupRows, err = oracle.Rows(ctx, path); err != nil {
		return err
	}
	_, notes, err := l.recordedCommits(b)
	if err != nil {
		return err
	}
	return b.checkReplica(notes, l.backupRows, b.moments[len(b.moments)-1].from)
}

// restoreBackup restores the backup on the primary with the sqlite3 shell's .restore command, as the manual
// describes.
func (l *life) restoreBackup(ctx context.Context) error {
	b, primary := l.ledgers[0], (*testcluster.Node)(nil)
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
	for k := range maps.Keys(l.backupRows) {
		rows[k] = true
	}
	return l.recordRollback(b, moment{from: math.MaxInt64, until: math.MaxInt64 / 2, rows: rows}, from, 0)
}

// recordRollback updates the expected commits in b after the test has rolled the database back to the earlier
// state m. The argument named "since" is the time at which the rollback started.
//
// The restored state may be up to maxLag older than state m.
func (l *life) recordRollback(b *ledger, m moment, since int64, maxLag time.Duration) error {
	until := app.Clock()
	_, notes, err := l.recordedCommits(b)
	if err != nil {
		return err
	}
	b.applyRollback(m, notes, since, until, maxLag)
	return nil
}

// quarantine follows the manual's procedure for commits lost in a failover. It reapplies the commits in each
// quarantine entry and then drops the entry. It skips entries of unregistered databases.
func (l *life) quarantine(ctx context.Context) error {
	for _, n := range l.Nodes {
		out, err := runOnNode(ctx, n, "quarantine list", "--json")
		if err != nil {
			return err
		}
		var entries []struct{ ID, Database, File string }
		if err := json.Unmarshal([]byte(out), &entries); err != nil {
			return fmt.Errorf("read %q: %w", out, err)
		}
		for _, e := range entries {
			i := slices.IndexFunc(l.ledgers, func(b *ledger) bool { return b.name == e.Database })
			if i < 0 {
				continue
			}
			if err := l.reapplyEntry(ctx, n, l.ledgers[i], e.ID); err != nil {
				return fmt.Errorf("quarantine %s on %s: %w", e.ID, n, err)
			}
		}
	}
	return nil
}

// reapplyEntry recovers commits that the cluster has discarded, as an operator would. Node n has saved them in
// its quarantine directory under the given ID. reapplyEntry exports them as SQL, runs the SQL on the primary,
// and deletes the saved copy.
func (l *life) reapplyEntry(ctx context.Context, n *testcluster.Node, b *ledger, id string) error {
	sql, err := runOnNode(ctx, n, "quarantine show", id)
	if err != nil {
		return err
	}
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	path, err := l.databasePath(ctx, primary, b)
	if err != nil {
		return err
	}
	// Reapplying quarantined commits may bring back rows that a rollback removed. Stop requiring those rows to
	// be absent.
	for k, f := range b.fates {
		if f == fateRolledBack {
			b.fates[k] = fateOptional
		}
	}
	cmd := exec.CommandContext(ctx, "sqlite3", "-bail", "-cmd", ".timeout 10000", path)
	cmd.Stdin = strings.NewReader(sql)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	_, err = runOnNode(ctx, n, "quarantine drop", id, "--yes")
	return err
}
