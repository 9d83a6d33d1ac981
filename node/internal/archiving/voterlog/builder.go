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
	// Put durably writes a chunk of encrypted log records to the object store.
	Put func(ctx context.Context, key string, body store.Body) error
	// From returns the position after which the Builder starts collecting a database's commits. The archive has
	// every commit up to that position, in the current primary's history. From returns zero if this host's log
	// does not continue from any archived position.
	From func(db string) walstream.Position
	// Snapshot returns the full database as one transaction that writes every page. It returns only once this
	// host's log has the snapshot's position on disk. The Builder calls done after reading the pages.
	Snapshot func(ctx context.Context, db string) (txn *walstream.Txn, done func() error, err error)
	// Archived returns the position up to which the archive is known to have a database.
	Archived func(db string) walstream.Position
	// Publish stores a secret that a restore needs to decrypt the unarchived commits. The key argument is the
	// object's name, and the reader argument is the secret. Publish must apply the archive's own encryption, so
	// that only readers of the archive can read the secret.
	Publish func(ctx context.Context, key string, reader []byte) error
	ID      string // the archive voter's ID
	Key     []byte // the archive voter's encryption key
}

// Size limits for the log records that are stored in the archive voter (the object store that casts the third
// vote).
const (
	// maxInline is the size in bytes of the largest chunk of log records that is embedded in the archive
	// voter's state object. Larger chunks become separate objects.
	maxInline = 32 << 10
	// A chunk of log records of up to alwaysInline bytes is always embedded in the archive voter's state
	// object, even if the total limit for embedded chunks is reached. A separate object would cost more.
	alwaysInline = 1 << 10
	// maxTotalInline limits the bytes of log records, across all databases, that are embedded in the archive
	// voter's state object. Small chunks, of up to alwaysInline bytes each, are embedded even beyond this
	// limit.
	maxTotalInline = 256 << 10
	// maxPart is the uncompressed size at which a chunk of log records is uploaded and the next chunk starts.
	maxPart = 4 << 20
	// maxRetainedParts limits how many chunks of a database's log are retained in the object store. Beyond this
	// number the oldest chunks are dropped, but only once their commits are archived.
	maxRetainedParts = 100
	// maxRetainedBytes limits the total size of a database's uploaded chunks of log records. Beyond this size
	// the oldest chunks are dropped, but only once their commits are archived.
	maxRetainedBytes = 64 << 20
)

// Builder prepares each database's recent log records for storage in the archive voter (the object store that
// casts the third vote). A Builder serves one term of a primary. It is safe for concurrent use.
type Builder struct {
	cfg Config

	mu sync.Mutex
	// tails holds, by database, the log records that Prepare has collected. Any objects that they reference are
	// completely uploaded. Guarded by mu.
	tails map[string]archivevoter.Tail
	// locks holds one lock per database; see lockDatabase. The map is guarded by mu.
	locks         map[string]chan struct{}
	snapshotSlots chan struct{} // semaphore that limits concurrent uploads of full databases

	publishMu sync.Mutex
	// restoreKeyObject is the name of an object that contains a decryption key. A restore needs that key to
	// read the unarchived commits. The name is empty until the object is written. Guarded by publishMu.
	restoreKeyObject string
}

// NewBuilder returns a Builder for one term.
func NewBuilder(cfg Config) *Builder {
	return &Builder{cfg: cfg, tails: map[string]archivevoter.Tail{}, locks: map[string]chan struct{}{},
		snapshotSlots: make(chan struct{}, snapshotConcurrency)}
}

// Voter returns the ID of the archive voter that m works for.
func (m *Builder) Voter() string { return m.cfg.ID }

// Prepare collects a database's log records, up to the durable end of this host's log, for storage in the
// archive voter (the object store that casts the third vote). It uploads large chunks as separate objects. The
// held argument lists the records that the voter stores now.
//
// Canceling the term context aborts the work. Canceling ctx only aborts the wait for a concurrent Prepare of
// the same database.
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
		delete(m.tails, db) // the next Prepare starts over from the commits that are already stored or archived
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

// initialTail returns the log records that Prepare starts from. To avoid uploading anything twice, it reuses
// the records that are already stored (the held argument) if two conditions are met. This host's log must
// continue from their end, and each of their unarchived objects must have a copy that a restore can decrypt.
// Otherwise initialTail returns an empty list that starts at [Config.From].
func (m *Builder) initialTail(db string, held archivevoter.Tail) archivevoter.Tail {
	end := held.End()
	lacksRestoreCopy := slices.ContainsFunc(m.unarchived(db, held).Parts,
		func(p archivevoter.Part) bool { return p.Object != "" && p.Copy == "" })
	if at, ok := m.cfg.Log.Floor(db, end); !end.IsZero() && ok && at == end && !lacksRestoreCopy {
		return held
	}
	return archivevoter.Tail{Archived: m.cfg.From(db)}
}

// trim limits the size of t, a database's list of log record chunks. While t exceeds maxRetainedParts or
// maxRetainedBytes, trim drops the oldest chunk, provided that its commits are archived. It never drops only
// some of a transaction's chunks.
func (m *Builder) trim(db string, t archivevoter.Tail) archivevoter.Tail {
	archived := m.cfg.Archived(db)
	done, size := 0, int64(0)
	for _, p := range t.Parts {
		if p.To.Compare(archived) <= 0 {
			done++
		}
		size += p.Size
	}
	// A large transaction spans several parts (chunks of log records) with the same end position, To. Dropping
	// one part sets t.Archived to that position. Comparing To with t.Archived therefore drops the rest of the
	// transaction.
	for done > 0 && (len(t.Parts) > maxRetainedParts || size > maxRetainedBytes || t.Parts[0].To == t.Archived) {
		size -= t.Parts[0].Size
		t.Archived, t.Parts = t.Parts[0].To, t.Parts[1:]
		done--
	}
	return t
}

// inlineBytes returns the total size of the prepared log records that are embedded in the archive voter's state
// object instead of being uploaded separately. It counts all databases.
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

// buildParts reads the durable log records that follow the given position and splits them into chunks (parts).
// It uploads large chunks as separate objects. A small last chunk may carry its data inline instead.
func (m *Builder) buildParts(ctx context.Context, db string, after walstream.Position) (parts []archivevoter.Part, err error) {
	goal := m.cfg.Log.Durable(db)
	if goal.Compare(after) <= 0 {
		return nil, nil
	}
	var buf []byte
	finished := 0 // number of chunks in parts whose end position (To) is set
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
		// A chunk of log records that was cut inside a transaction gets that transaction's end position.
		for ; finished < len(parts); finished++ {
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

// uploadPart writes the same log records to two objects. The first is for cluster members and is encrypted with
// the archive voter's key. The second is encrypted with a derived key that is stored in the archive, so that a
// restore can read it without the cluster.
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

// Held returns, by database, the commits to store in the archive voter (the object store that casts the third
// vote). The old argument lists the commits stored there now. For each database, the result of
// [Builder.Prepare] replaces the old entry unless the old entry ends later. Held does not wait for I/O.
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
//   - objects referenced by the held argument or by the commits that the Builder has prepared
//   - the object with the decryption key for restores
//   - objects that contain pieces of an oversized voter state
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

// Covers reports whether the stored commits (the held argument) reach every given position. Each database's
// commits must end in the position's epoch, at the same or a later TXID.
func Covers(held archivevoter.Held, positions map[string]walstream.Position) bool {
	for db, pos := range positions {
		if end := held[db].End(); end.Epoch != pos.Epoch || end.TXID < pos.TXID {
			return false
		}
	}
	return true
}
