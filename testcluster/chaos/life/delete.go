package life

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/node/api"
)

// deleteDatabase deletes one of the additional databases, and half of the time uses its name again immediately. It
// checks that the running hosts have removed their replicas, and that the archive can still restore the database.
func (l *life) deleteDatabase(ctx context.Context) error {
	i := 1 + l.rng.IntN(len(l.ledgers)-1)
	b := l.ledgers[i]
	paths := map[string]string{}
	for _, n := range l.Nodes {
		path, err := l.databasePath(ctx, n, b)
		if err != nil {
			return err
		}
		paths[n.Name] = path
	}
	out, err := l.runOnPrimary(ctx, "unregister", b.name, "--delete", "--yes", "--json")
	if err != nil {
		return err
	}
	var done api.Deleted
	if err := json.Unmarshal([]byte(out), &done); err != nil || len(done.Kept) > 0 {
		return errors.Join(fmt.Errorf("unexpected result %q", out), err)
	}
	for node, path := range paths {
		if _, err := os.Stat(path); err == nil && !slices.Contains(done.Pending, node) {
			return fmt.Errorf("%s still has %s", node, path)
		}
	}
	l.ledgers, l.deleted = slices.Delete(l.ledgers, i, i+1), append(l.deleted, b.name)
	_, notes, err := l.recordedCommits(b)
	if err != nil {
		return err
	}
	// Without the records of its commits, a row of the deleted database fails the checks of the next one.
	records, _ := filepath.Glob(filepath.Join(l.dir, "commits-"+b.name+"-*")) // Glob fails only on a malformed pattern
	for _, path := range records {
		if err := os.Remove(path); err != nil {
			return err
		}
	}
	if l.rng.IntN(2) == 0 {
		if err := l.reuseName(ctx); err != nil {
			return err
		}
	}
	if l.setting != archived {
		return nil
	}
	rows, err := l.restoreRows(ctx, b, "--incarnation", done.Incarnation)
	if err != nil {
		return fmt.Errorf("undelete %s: %w", b.name, err)
	}
	return b.checkReplica(notes, rows, b.moments[len(b.moments)-1].from)
}

// reuseName creates and registers a new database with the name that was deleted last.
func (l *life) reuseName(ctx context.Context) error {
	name := l.deleted[len(l.deleted)-1]
	l.deleted = l.deleted[:len(l.deleted)-1]
	return l.create(ctx, name)
}
