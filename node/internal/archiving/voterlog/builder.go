package voterlog

import (
	"context"
	"crypto/rand"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/walstream"
)

// Log is the subset of *txlog.Log that a [Builder] uses.
type Log interface {
	Durable(db string) walstream.Position
	Floor(db string, limit walstream.Position) (walstream.Position, bool)
	Records(db string, after walstream.Position) iter.Seq2[[]byte, error]
}

// Config configures a [Builder].
type Config struct {
	Log Log
	// Put durably writes an object that the voter's record will reference.
	Put func(ctx context.Context, key string, body store.Body) error
	// From returns the position after which the voter must hold a database's transactions. The archive has
	// everything up to it, on this term's timeline. From returns zero if this host's log does not continue from
	// any archived position.
	From func(db string) walstream.Position
	// Snapshot returns the full database as one transaction that writes every page. It returns only once this
	// host's log has the snapshot's position on disk. The Builder calls done after reading the pages.
	Snapshot func(ctx context.Context, db string) (txn *walstream.Txn, done func() error, err error)
	// Archived returns the position up to which the archive is known to have a database.
	Archived func(db string) walstream.Position
	// Publish stores reader, the decryption key for the voter's transactions, in the object named key. It must
	// apply the archive's own encryption, so that only readers of the archive can read that object.
	Publish func(ctx context.Context, key string, reader []byte) error
	ID      string // the voter's ID
	Key     []byte // the voter's encryption key
}

// Size limits for the voter's record and its objects.
const (
	// maxInline is the size in bytes of the largest part (a chunk of log records) that is stored directly in
	// the voter's record. Larger parts become separate objects.
	maxInline = 32 << 10
	// A part (a chunk of log records) of up to alwaysInline bytes is stored in the voter's record even if
	// maxTotalInline is reached, because a separate object would cost more.
	alwaysInline = 1 << 10
	// maxTotalInline limits the bytes of log records, across all databases, that are stored directly in the
	// voter's record. Parts up to alwaysInline may exceed it.
	maxTotalInline = 256 << 10
	maxPart        = 4 << 20 // Uncompressed size at which a part is uploaded and the next one starts.
	// If the voter holds more than maxRetainedParts parts (chunks of log records) for a database, the oldest
	// ones that the archive already has are dropped.
	maxRetainedParts = 100
	// maxRetainedBytes is like maxRetainedParts, for the total size of a database's uploaded parts.
	maxRetainedBytes = 64 << 20
)

// Builder builds, for one term, the tails (the unarchived log records of each database) that the archive
// voter holds. It is safe for concurrent use.
type Builder struct {
	cfg Config

	mu sync.Mutex
	// tails holds, by database, the log records that are ready for the voter to hold. Any objects that they
	// reference are completely uploaded. Guarded by mu.
	tails map[string]archivevoter.Tail
	// locks holds one lock per database; see lockDatabase. The map is guarded by mu.
	locks         map[string]chan struct{}
	snapshotSlots chan struct{} // semaphore that limits concurrent uploads of full databases

	publishMu sync.Mutex
	// restoreKeyObject names the object that holds the key with which restores decrypt the voter's data. It is
	// empty until that object is written. Guarded by publishMu.
	restoreKeyObject string
}

// NewBuilder returns a Builder for one term.
func NewBuilder(cfg Config) *Builder {
	return &Builder{cfg: cfg, tails: map[string]archivevoter.Tail{}, locks: map[string]chan struct{}{},
		snapshotSlots: make(chan struct{}, snapshotConcurrency)}
}

// Voter returns the ID of the archive voter that m works for.
func (m *Builder) Voter() string { return m.cfg.ID }

// Prepare extends a database's tail (the log records for the voter to hold) to the durable end of this
// host's log, uploading objects as needed. The held argument is the tail that the voter's record has now.
// Canceling the term context aborts the work. Canceling ctx only aborts the wait for a concurrent Prepare
// of the same database.
func (m *Builder) Prepare(ctx, term context.Context, db string, held archivevoter.Tail) error {
	release, err := m.lockDatabase(ctx, db)
	if err != nil {
		return err
	}
	defer release()
	m.mu.Lock()
	t, ok := m.tails[db]
	m.mu.Unlock()
	if !ok {
		t = m.initialTail(db, held)
	}
	if t.End().IsZero() {
		if t, err = m.snapshotTail(term, db); err != nil {
			return fmt.Errorf("store a snapshot of %s in the archive voter: %w", db, err)
		}
	}
	t = m.trim(db, t)
	parts, err := m.buildParts(term, db, t.End())
	if err != nil {
		m.mu.Lock()
		delete(m.tails, db) // the next call starts over from the voter's record or the archive
		m.mu.Unlock()
		return fmt.Errorf("store commits of %s in the archive voter: %w", db, err)
	}
	t.Parts = append(slices.Clip(t.Parts), parts...)
	if t.Open, err = m.encodeRestoreTail(term, db, t); err != nil {
		return fmt.Errorf("encode the archive voter's commits of %s for restores: %w", db, err)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.tails[db] = t
	return nil
}

// lockDatabase acquires the lock that serializes work on one database.
func (m *Builder) lockDatabase(ctx context.Context, db string) (release func(), err error) {
	m.mu.Lock()
	lock := m.locks[db]
	if lock == nil {
		lock = make(chan struct{}, 1)
		m.locks[db] = lock
	}
	m.mu.Unlock()
	select {
	case lock <- struct{}{}:
		return func() { <-lock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// initialTail returns the tail (the log records for the voter to hold) that Prepare starts from. To avoid
// uploading anything twice, it reuses held, the voter's current tail, if two conditions are met. This host's
// log must continue from the end of held, and every unarchived object in held must have a copy that a restore
// can decrypt. Otherwise it returns an empty tail that starts at [Config.From].
func (m *Builder) initialTail(db string, held archivevoter.Tail) archivevoter.Tail {
	end := held.End()
	lacksRestoreCopy := slices.ContainsFunc(m.unarchived(db, held).Parts,
		func(p archivevoter.Part) bool { return p.Object != "" && p.Copy == "" })
	if at, ok := m.cfg.Log.Floor(db, end); !end.IsZero() && ok && at == end && !lacksRestoreCopy {
		return held
	}
	return archivevoter.Tail{Archived: m.cfg.From(db)}
}

// trim limits the size of t, the log records that the voter holds for a database. While t exceeds
// maxRetainedParts or maxRetainedBytes, trim drops its oldest part, provided that the archive already has it.
func (m *Builder) trim(db string, t archivevoter.Tail) archivevoter.Tail {
	archived := m.cfg.Archived(db)
	done, size := 0, int64(0)
	for _, p := range t.Parts {
		if p.To.Compare(archived) <= 0 {
			done++
		}
		size += p.Size
	}
	// A large transaction spans several parts that all have the same end position (To). Once its first part is
	// dropped, the last condition drops its remaining parts too.
	for done > 0 && (len(t.Parts) > maxRetainedParts || size > maxRetainedBytes || t.Parts[0].To == t.Archived) {
		size -= t.Parts[0].Size
		t.Archived, t.Parts = t.Parts[0].To, t.Parts[1:]
		done--
	}
	return t
}

// inlineBytes returns the total size of the log records that are stored directly in the voter's record,
// across all databases.
func (m *Builder) inlineBytes() (n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, t := range m.tails {
		for _, p := range t.Parts {
			n += len(p.Data)
		}
	}
	return n
}

// buildParts splits the log's durable records after the given position into parts. It uploads the parts
// that are too large to be stored in the voter's record.
func (m *Builder) buildParts(ctx context.Context, db string, after walstream.Position) (parts []archivevoter.Part, err error) {
	goal := m.cfg.Log.Durable(db)
	if goal.Compare(after) <= 0 {
		return nil, nil
	}
	var buf []byte
	finished := 0 // number of parts whose To is set
	for b, err := range m.cfg.Log.Records(db, after) {
		if err != nil {
			return nil, err
		}
		record, err := walstream.DecodeRecord(b)
		if err != nil {
			return nil, err
		}
		buf = append(buf, b...)
		if len(buf) >= maxPart {
			part, err := m.uploadPart(ctx, db, buf)
			if err != nil {
				return nil, err
			}
			parts, buf = append(parts, part), nil
		}
		if !record.Last {
			continue
		}
		for ; finished < len(parts); finished++ { // a part cut inside a transaction gets that transaction's end position
			parts[finished].To = record.Post
		}
		if after = record.Post; after.Compare(goal) >= 0 {
			break // later records are not durable yet
		}
	}
	if len(buf) == 0 {
		return parts, nil
	}
	last := archivevoter.Part{Data: buf}
	if len(buf) > maxInline || len(buf) > alwaysInline && m.inlineBytes()+len(buf) > maxTotalInline {
		if last, err = m.uploadPart(ctx, db, buf); err != nil {
			return nil, err
		}
	}
	last.To = after
	return append(parts, last), nil
}

// uploadPart writes log records to two objects. One is encrypted with the voter's key, for cluster members.
// The other is encrypted with a derived key that is stored in the archive, so that a restore can read it
// without the cluster.
func (m *Builder) uploadPart(ctx context.Context, db string, records []byte) (archivevoter.Part, error) {
	part := archivevoter.Part{Object: archivevoter.Folder(m.cfg.ID) + db + "/" + rand.Text()}
	part.Copy = part.Object + ".open"
	sealed, err := archivevoter.Seal(m.cfg.Key, []byte(part.Object), records)
	if err != nil {
		return part, err
	}
	part.Size = int64(len(sealed))
	restoreCopy, err := archivevoter.Seal(deriveRestoreKey(m.cfg.Key), []byte(part.Copy), records)
	if err != nil {
		return part, err
	}
	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return m.cfg.Put(ctx, part.Object, store.Bytes(sealed)) })
	group.Go(func() error { return m.cfg.Put(ctx, part.Copy, store.Bytes(restoreCopy)) })
	return part, group.Wait()
}

// Held returns each database's log records to store in the voter's record, given old, the record's current
// content. It keeps a database's old entry if the prepared one ends earlier. Held does not wait for I/O.
func (m *Builder) Held(old archivevoter.Held) archivevoter.Held {
	m.mu.Lock()
	defer m.mu.Unlock()
	next := make(archivevoter.Held, len(old)+len(m.tails))
	maps.Copy(next, old)
	for db, t := range m.tails {
		if t.End().Compare(next[db].End()) >= 0 {
			next[db] = t
		}
	}
	return next
}

// Unneeded returns those of the given object keys that can be deleted. It keeps:
//   - objects that held or the Builder's own tails reference
//   - the object with the restore key
//   - objects that hold the overflow of a large voter record
//   - all objects of a database whose Prepare is in progress
func (m *Builder) Unneeded(keys []string, held archivevoter.Held) []string {
	m.publishMu.Lock()
	keyObject := m.restoreKeyObject
	m.publishMu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	referenced := Referenced(held)
	maps.Copy(referenced, Referenced(m.tails))
	referenced[keyObject] = true
	return slices.DeleteFunc(slices.Clone(keys), func(key string) bool {
		db, _, _ := strings.Cut(strings.TrimPrefix(key, archivevoter.Folder(m.cfg.ID)), "/")
		return referenced[key] || len(m.locks[db]) > 0 || archivevoter.IsContent(m.cfg.ID, key)
	})
}

// Covers reports whether the voter's data in held includes every given position. For each database, the held
// log records must end in the position's epoch, at the same or a later TXID.
func Covers(held archivevoter.Held, positions map[string]walstream.Position) bool {
	for db, pos := range positions {
		if end := held[db].End(); end.Epoch != pos.Epoch || end.TXID < pos.TXID {
			return false
		}
	}
	return true
}
