package life

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster/app"
)

// rollback rolls a database back to a random earlier state, chosen from those recorded after previous
// actions. Sometimes it then undoes that with a second rollback. It does nothing if there is no suitable
// state.
func (l *life) rollback(ctx context.Context) error {
	b := l.pickLedger()
	if len(b.moments) < 2 {
		b = l.ledgers[0]
	}
	newest := b.moments[len(b.moments)-1]
	to, ok := l.pickMoment(b)
	if !ok {
		return nil
	}
	if err := l.rollBackTo(ctx, b, to); err != nil || newest.ambiguous || l.mayHaveExpired(newest) || l.rng.IntN(2) == 0 {
		return err
	}
	if err := l.rollBackTo(ctx, b, newest); err != nil {
		return fmt.Errorf("and back: %w", err)
	}
	return nil
}

// rollBackTo runs "lsnode rollback" to return a database to the earlier state m. It then updates b, the record
// of the commits that the database should have.
func (l *life) rollBackTo(ctx context.Context, b *ledger, m moment) error {
	from := app.Clock()
	args := []string{b.name, "--yes", "--timestamp", m.at.UTC().Format(time.RFC3339Nano)}
	_, err := l.runOnPrimary(ctx, "rollback", args...)
	if err != nil && strings.Contains(err.Error(), "has an unknown time") { // the next commit was made during a fault
		_, err = l.runOnPrimary(ctx, "rollback", append(args, "--or-before")...)
	}
	if err != nil {
		return err
	}
	return l.recordRollback(b, m, from, maxRestoreLag)
}

// snapshot takes a snapshot, restores to its transaction ID, and checks the restored rows.
func (l *life) snapshot(ctx context.Context) error {
	b := l.pickLedger()
	m := b.moments[len(b.moments)-1]
	out, err := l.runOnPrimary(ctx, "snapshot", b.name, "--json")
	if err != nil {
		return err
	}
	var s struct{ TXID string }
	if err := json.Unmarshal([]byte(out), &s); err != nil {
		return fmt.Errorf("read %q: %w", out, err)
	}
	rows, err := l.restoreRows(ctx, b, "--txid", s.TXID)
	if err != nil {
		return err
	}
	_, notes, err := l.recordedCommits(b)
	if err != nil {
		return err
	}
	return b.checkReplica(notes, rows, m.from)
}

func (l *life) testArchive(ctx context.Context) error {
	if _, err := l.runOnPrimary(ctx, "archive test", l.pickLedger().name); err != nil {
		return err
	}
	_, err := l.Nodes[0].Exec(ctx, "archive", "check", "file://"+l.archive())
	return err
}

// archiveOutage makes the archive unavailable for a short time, by replacing its directory with a regular file.
// It sometimes performs a switchover during the outage.
func (l *life) archiveOutage(ctx context.Context) error {
	aside := l.archive() + "-away"
	if err := errors.Join(os.Rename(l.archive(), aside), os.WriteFile(l.archive(), nil, 0o600)); err != nil {
		return err
	}
	var err error
	if l.rng.IntN(2) == 0 && hasSeveralVoters(l) {
		_, err = l.runOnPrimary(ctx, "switchover")
	}
	time.Sleep(time.Duration(l.rng.Int64N(int64(time.Second))))
	return errors.Join(err, os.Remove(l.archive()), os.Rename(aside, l.archive()))
}
