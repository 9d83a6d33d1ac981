package life

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/oracle"
)

// fate says whether the test expects to find a particular commit in the replicas. The zero value means that the
// test has not classified the commit yet.
type fate int

const (
	fateRequired fate = iota + 1 // the commit must be in every replica
	// fateOptional means that the replicas may or may not have the commit. For example, the commit was lost in
	// a failover, or ran concurrently with a rollback.
	fateOptional
	fateRolledBack // removed by a rollback: must be absent
	// fateOffline means that the running nodes lack the commit, but a node that is temporarily down may have
	// it. When that node returns, the test searches for the commit again.
	fateOffline
)

// ledger tracks the expected state of one database's commits.
type ledger struct {
	name         string
	fates        map[oracle.Key]fate
	moments      []moment
	lastRollback int64                        // time at which the latest rollback ended; 0 if none
	paths        map[*testcluster.Node]string // the database's path on each node when it was unregistered
}

func newLedger(name string) *ledger { return &ledger{name: name, fates: map[oracle.Key]fate{}} }

// A moment is an observed state of a database, which the test can later use as the target of a restore or
// rollback.
//
// Observing takes time, so two timestamps bracket the state. It includes the commits that finished before the
// first, and none that began after the second.
type moment struct {
	from, until int64 // times from [app.Clock]
	at          time.Time
	// rows holds the keys of the rows that the test read from the primary when it recorded this state.
	rows map[oracle.Key]bool
	// The ambiguous field is true if the test observed this state shortly after it rolled the database back. A
	// restore to this state's timestamp can return slightly older data, which might predate the rollback.
	ambiguous bool
}

// clockStep is the tolerance for comparing commit times with the archive's timestamps, whose precision is
// limited.
const clockStep = 2 * time.Millisecond

// checkRows returns an error if a restored database's rows differ from those that the test observed at moment
// m. A restore can return slightly older data than requested, so rows committed up to maxLag before that moment
// may be missing.
func (m moment) checkRows(rows map[oracle.Key]uint32, notes map[oracle.Key]oracle.Note, maxLag time.Duration) error {
	var missing, later []oracle.Key
	for k := range m.rows {
		if _, there := rows[k]; !there && notes[k].Committed && notes[k].Done < m.from-int64(maxLag) {
			missing = append(missing, k)
		}
	}
	for k := range rows {
		if !m.rows[k] || notes[k].Intended > m.until+int64(clockStep) {
			later = append(later, k)
		}
	}
	if len(missing)+len(later) > 0 {
		return fmt.Errorf("of the state of %s %d commits are missing %v, and %d are there that it had not %v",
			m.at.UTC().Format(time.RFC3339Nano), len(missing), firstFew(missing), len(later), firstFew(later))
	}
	return nil
}

// recordedCommits returns the writers' records for a database, and the same records indexed by key.
func (l *life) recordedCommits(b *ledger) (*oracle.Record, map[oracle.Key]oracle.Note, error) {
	paths, err := filepath.Glob(l.recordPath(b.name, 0)[:len(l.recordPath(b.name, 0))-1] + "*")
	if err != nil {
		return nil, nil, err
	}
	record, err := oracle.Read(paths...)
	if err != nil {
		return nil, nil, err
	}
	notes := map[oracle.Key]oracle.Note{}
	for _, n := range record.Notes() {
		notes[n.Key] = n
	}
	return record, notes, nil
}

// checkLedger waits until a database's commits have reached every running node. It then checks each replica
// against b, the record of expected commits. Finally it saves the database's current state in b, as a target
// for later restores and rollbacks.
func (l *life) checkLedger(ctx context.Context, b *ledger) error {
	if b != l.ledgers[0] {
		if err := l.commit(ctx, b); err != nil {
			return err
		}
	}
	m := moment{from: app.Clock()}
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return err
	}
	synced, err := client(primary).Sync(ctx, b.name, checkTimeout)
	if err != nil {
		return fmt.Errorf("sync on %s: %w", primary, err)
	}
	// m.at may later be the target time of a restore. The restored database must contain no commit that began
	// after m.until. Set m.at first, so that every such commit is also newer than the target time.
	m.at = time.Now()
	m.until = app.Clock()
	copies := map[*testcluster.Node]map[oracle.Key]uint32{}
	for _, n := range l.Nodes {
		if _, err := client(n).Wait(ctx, b.name, synced.Bookmark, checkTimeout); err != nil {
			return fmt.Errorf("wait for commit %s on %s: %w", synced.Bookmark, n, err)
		}
		path, err := l.databasePath(ctx, n, b)
		if err != nil {
			return err
		}
		if copies[n], err = oracle.Rows(ctx, path); err != nil {
			return fmt.Errorf("on %s: %w", n, err)
		}
	}
	// Read the writers' logs after the replicas, so that the logs cover every row found.
	record, notes, err := l.recordedCommits(b)
	if err != nil {
		return err
	}
	if err := l.accountForMissing(ctx, b, record, notes, copies[primary], m.from); err != nil {
		return err
	}
	for n, rows := range copies {
		if err := b.checkReplica(notes, rows, m.from); err != nil {
			return fmt.Errorf("%s on %s: %w", b.name, n, err)
		}
	}
	m.rows = map[oracle.Key]bool{}
	for k := range copies[primary] {
		m.rows[k] = true
		if notes[k].Committed && notes[k].Done < m.from {
			b.fates[k] = fateRequired
		}
	}
	m.ambiguous = b.lastRollback != 0 && m.from < b.lastRollback+int64(maxRestoreLag)
	b.moments = append(b.moments, m)
	return nil
}

// accountForMissing checks that no successful commit has vanished completely. If the primary lacks a commit, a
// quarantine directory or the disk of a node that is down must have it. The ledger b then records that replicas
// may lack the commit.
//
// The check skips commits that finished after the given time, and commits that already have an entry in
// b.fates.
func (l *life) accountForMissing(ctx context.Context, b *ledger, record *oracle.Record, notes map[oracle.Key]oracle.Note,
	rows map[oracle.Key]uint32, before int64) error {
	var missing []oracle.Key
	for k, n := range notes {
		if _, there := rows[k]; !there && n.Committed && n.Done < before && b.fates[k] == 0 {
			missing = append(missing, k)
		}
	}
	if len(missing) == 0 {
		return nil
	}
	var kept []string
	for _, dir := range l.dataDirs() {
		found, err := oracle.Quarantined(dir)
		if err != nil {
			return err
		}
		kept = append(kept, found...)
	}
	lost, err := record.FindIn(ctx, missing, append(kept, l.lostReplicas(b.name)...))
	if err != nil {
		return err
	}
	fate := fateOptional
	if len(lost) > 0 && l.away != nil {
		fate = fateOffline
		if lost, err = record.FindIn(ctx, lost, []string{l.away.DB(b.name)}); err != nil {
			return err
		}
	}
	if len(lost) > 0 {
		return fmt.Errorf("%d accepted commits of %s are neither there nor in quarantine: %v", len(lost), b.name, firstFew(lost))
	}
	for _, k := range missing {
		b.fates[k] = fate
	}
	return nil
}

// checkReplica compares a replica's rows with the test's expectations. It returns an error for a missing
// commit, a row that was never committed, or a row that a database rollback should have removed.
//
// Unless the test has recorded otherwise, every commit that succeeded before the given time must be present.
func (b *ledger) checkReplica(notes map[oracle.Key]oracle.Note, rows map[oracle.Key]uint32, before int64) error {
	var missing, strange, back []oracle.Key
	for k, n := range notes {
		if _, there := rows[k]; !there && (b.fates[k] == fateRequired || b.fates[k] == 0 && n.Committed && n.Done < before) {
			missing = append(missing, k)
		}
	}
	for k, crc := range rows {
		switch n, known := notes[k]; {
		case !known || n.Aborted || n.CRC != crc:
			strange = append(strange, k)
		case b.fates[k] == fateRolledBack:
			back = append(back, k)
		}
	}
	if len(missing)+len(strange)+len(back) > 0 {
		return fmt.Errorf("%d confirmed commits are missing %v, %d rows are there that nobody has committed so %v, and %d that were taken back %v",
			len(missing), firstFew(missing), len(strange), firstFew(strange), len(back), firstFew(back))
	}
	return nil
}

// applyRollback records which commits must be present or absent after a rollback. The rollback ran during the
// interval [from, until], and its target was the database as observed at moment m.
//
// A rollback can restore slightly older data than its target, so commits made up to maxLag before that moment
// may be missing.
func (b *ledger) applyRollback(m moment, notes map[oracle.Key]oracle.Note, from, until int64, maxLag time.Duration) {
	b.lastRollback = until
	for k, n := range notes {
		switch {
		// A transaction that began after the database was rolled back is unaffected.
		case n.Intended > until:
		case m.rows[k] && n.Committed && n.Done < m.from-int64(maxLag):
			b.fates[k] = fateRequired
		case (b.fates[k] == fateRequired || b.fates[k] == fateRolledBack) && n.Done < from &&
			(!m.rows[k] || n.Intended > m.until+int64(clockStep)):
			b.fates[k] = fateRolledBack
		default:
			b.fates[k] = fateOptional
		}
	}
}

func firstFew(keys []oracle.Key) []oracle.Key {
	slices.SortFunc(keys, oracle.Key.Compare)
	return keys[:min(5, len(keys))]
}

// pickMoment picks a random target for a restore by timestamp, from the past database states that the test has
// recorded. It returns false if none is suitable.
//
// It skips the newest state, and those outside the retention. It also
// skips states recorded just after a rollback, because a restore can land
// slightly early and return the data from before the rollback.
func (l *life) pickMoment(b *ledger) (moment, bool) {
	sharp := slices.DeleteFunc(slices.Clone(b.moments[:len(b.moments)-1]),
		func(m moment) bool { return m.ambiguous || l.mayHaveExpired(m) })
	if len(sharp) == 0 {
		return moment{}, false
	}
	return sharp[l.rng.IntN(len(sharp))], true
}
