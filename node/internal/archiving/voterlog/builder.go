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
	// From returns the position after which to start collecting a database's commits from this host's log. The
	// archive must already have every commit up to that position. From returns zero if the log does not connect
	// to the archive, in which case the full database is uploaded.
	From func(db string) walstream.Position
	// Snapshot returns the full database as one transaction that writes every page. Before it returns, the
	// commits that the snapshot includes must be durable in this host's transaction log. The caller calls done
	// after reading the pages.
	Snapshot func(ctx context.Context, db string) (txn *walstream.Txn, done func() error, err error)
	// Archived returns the position of the database's last commit that is known to be archived.
	Archived func(db string) walstream.Position
	// Publish stores a decryption secret in the object store. A restore needs the secret to read the commits
	// that were uploaded with Put. The key argument is the object's name, and the last argument is the secret.
	// Publish must apply the archive's own encryption, so that only readers of the archive can read the secret.
	Publish func(ctx context.Context, key string, reader []byte) error
	ID      string // the archive voter's ID
	// Key encrypts the log records that are written to the object store.
	Key []byte
}

// Size limits for the log records that are stored in the archive voter (the object store that casts the third
// vote).
const (
	// maxInline is the size in bytes of the largest chunk of log records that is embedded in the archive
	// voter's state object. Larger chunks become separate objects.
	maxInline = 32 << 10
	// Small chunks of log records are embedded in one shared object, which avoids an upload per chunk. The
	// total size of embedded chunks is limited. A chunk of up to alwaysInline bytes is exempt from that limit,
	// because a separate upload would cost more.
	alwaysInline = 1 << 10
	// Small chunks of log records, from all databases, are embedded in one shared object. maxTotalInline limits
	// their total size in bytes. Beyond it, only chunks of up to alwaysInline bytes are still embedded.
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
	// tails holds each database's recent log records, as collected by the last successful call to Prepare.
	// Large records are represented by the names of uploaded objects, and those uploads are complete. Guarded
	// by mu.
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

// Voter returns [Config.ID], the cluster's voter ID for the object store in which the commits are stored.
func (m *Builder) Voter() string { return m.cfg.ID }

// Prepare collects a database's new, durable log records, so that they can be stored in the object store that
// acts as third voter. It uploads large chunks as separate objects. The last argument lists the records that
// the store already has.
//
// Canceling the first context only aborts the wait for a concurrent Prepare of the same database. Canceling the
// second context aborts the work itself.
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
		// Forget the log records collected so far, so that the next call rebuilds the list from what the object
		// store has.
		delete(m.tails, db)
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

// initialTail returns the list of log records that Prepare extends for a database. Its last argument is the
// list that the object store already has. To avoid uploading anything twice, initialTail reuses that list if
// possible. Otherwise it returns an empty list that starts at [Config.From].
//
// The stored list can be reused if this host's log continues from its end. It must also be usable for a
// restore, which needs its own copy of each uploaded chunk that is not archived yet.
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
	// Drop the oldest archived chunks while a limit is exceeded. The last condition avoids stopping in the
	// middle of a transaction. All chunks of a transaction have the same end position, so the loop continues
	// while the next chunk ends where the dropped one did.
	for done > 0 && (len(t.Parts) > maxRetainedParts || size > maxRetainedBytes || t.Parts[0].To == t.Archived) {
		size -= t.Parts[0].Size
		t.Archived, t.Parts = t.Parts[0].To, t.Parts[1:]
		done--
	}
	return t
}

// inlineBytes returns the total size, across all databases, of the collected log records that are stored
// inline. Inline records are small chunks that share one object instead of being uploaded separately.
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
	// A chunk's end position is known only when its transaction ends. This counts the chunks whose end position
	// has been filled in.
	finished := 0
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
		// A transaction has ended. A position can only refer to a whole transaction, so assign this one's
		// position to every chunk that was cut off during it.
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

// uploadPart uploads a chunk of log records twice, encrypted with different keys. The first object is for the
// cluster's hosts and uses [Config.Key], which only they have. The second is for a restore after all hosts are
// lost. It uses a key that is stored in the archive.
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

// Held returns the commits that the next write to the object store should contain, by database. It starts from
// the argument, which lists the commits stored there now, and applies the results of [Builder.Prepare]. A
// database's last stored position never moves backward. Held does not wait for I/O.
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

// Unneeded returns those of the given object keys that can be deleted. The second argument lists the commits
// that are currently stored. The following objects are still needed:
//   - uploads that belong to those commits, or to commits that [Builder.Prepare] has collected for the next
//     write
//   - all uploads of a database whose Prepare is in progress
//   - the decryption key for restores
//   - objects in which package archivevoter stores pieces of its own state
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

// Covers reports whether a set of commits reaches the given position in every database. A database's last
// commit must have the same epoch as the position, and the same or a higher TXID.
func Covers(held archivevoter.Held, positions map[string]walstream.Position) bool {
	for db, pos := range positions {
		if end := held[db].End(); end.Epoch != pos.Epoch || end.TXID < pos.TXID {
			return false
		}
	}
	return true
}
