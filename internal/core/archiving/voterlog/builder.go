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
	"github.com/lsnode/lsnode/internal/sys/vtime"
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
	// The From callback returns the position in db's transaction log after which the Builder starts uploading.
	// The callback must choose a position whose commit is already archived. If the log has none, the callback
	// returns zero, and the Builder uploads the full database.
	From func(db string) walstream.Position
	// Snapshot returns the full database as one transaction that writes every page. The implementation must
	// ensure that the commits in the snapshot are durable in the local log. The Builder calls done after
	// reading the pages.
	Snapshot func(ctx context.Context, db string) (txn *walstream.Txn, done func() error, err error)
	// Archived returns the position of the database's last commit that is known to be archived.
	Archived func(db string) walstream.Position
	// Publish uploads the secret that a restore needs to decrypt the log records. The "reader" parameter is the
	// secret, and "key" is the name of the object to create. The implementation must protect the secret with
	// the archive's own encryption.
	Publish func(ctx context.Context, key string, reader []byte) error
	// OnProgress, if not nil, is called whenever the upload of a database gets further than before. It must not block.
	OnProgress func(db string)
	ID         string // the archive voter's ID
	// Key encrypts the log records that are written to the object store.
	Key []byte
}

// Size limits for the chunks of the transaction log that are uploaded to the archive voter. The archive voter
// is an object store that stands in for a slow or unavailable follower in a two-host cluster's quorum.
const (
	// maxInline is the size in bytes above which a chunk of log records always gets its own object. Smaller
	// chunks can be embedded in the archive voter's record, the object that holds its state. That saves an
	// upload.
	maxInline = 32 << 10
	// alwaysInline is a size in bytes. A batch of new log records up to this size does not get its own object.
	// It is embedded in the archive voter's record, the object that holds the voter's state. That saves an
	// upload.
	alwaysInline = 1 << 10
	// maxTotalInline limits the total bytes of log chunks that are embedded in the archive voter's record, the
	// object that holds its state. The total covers all databases. Beyond the limit, each new chunk larger than
	// alwaysInline is uploaded as a separate object.
	maxTotalInline = 256 << 10
	// maxPart is the uncompressed size at which a chunk of log records is uploaded and the next chunk starts.
	maxPart = 4 << 20
	// maxRetainedParts is a soft limit on the number of transaction log chunks retained per database. Above it,
	// the oldest chunks are dropped, but only those whose commits are already archived.
	maxRetainedParts = 100
	// maxRetainedBytes is a soft limit on the size of one database's log chunks in the archive voter, which
	// stores recent commits separately from the archive. Above the limit, the oldest chunks are dropped once
	// their commits are archived.
	maxRetainedBytes = 64 << 20
)

// Builder prepares each database's recent log records for the archive voter, an object store that counts toward
// a two-host cluster's quorum. A Builder serves one term of a primary. It is safe for concurrent use.
type Builder struct {
	cfg      Config
	progress uploadProgress

	mu sync.Mutex
	// The tails map lists each database's chunks of recent log records. [Builder.Prepare] adds a large chunk
	// only after uploading it, so the map never refers to an unfinished upload. Guarded by mu.
	tails map[string]archivevoter.Tail
	// locks holds one lock per database; see lockDatabase. The map is guarded by mu.
	locks         map[string]chan struct{}
	snapshotSlots chan struct{} // semaphore that limits concurrent uploads of full databases

	publishMu vtime.Mutex
	// restoreKeyObject names the object in which the Builder has stored the restore key. A restore needs that
	// key to decrypt the commits in the archive voter. The name is "" until the upload succeeds. Guarded by
	// publishMu.
	restoreKeyObject string
}

// NewBuilder returns a Builder for one term.
func NewBuilder(cfg Config) *Builder {
	return &Builder{cfg: cfg, tails: map[string]archivevoter.Tail{}, locks: map[string]chan struct{}{},
		snapshotSlots: make(chan struct{}, snapshotConcurrency)}
}

// Voter returns the ID under which the archive votes in the cluster.
func (m *Builder) Voter() string { return m.cfg.ID }

// Prepare gets db's new, durable log records ready for the archive voter by splitting them into chunks. It
// uploads large chunks and keeps small ones in memory. The [Builder.Held] method later returns both kinds. The
// "held" argument lists the chunks that the voter already has.
//
// Canceling "term" aborts the work. Canceling ctx aborts only the wait for a concurrent call.
func (m *Builder) Prepare(ctx, term context.Context, db string, held archivevoter.Tail) (err error) {
	release, err := m.lockDatabase(ctx, db)
	if err != nil {
		return err
	}
	defer release()
	defer func() { m.progress.end(db, err) }()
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
		// Reading or uploading the transaction log failed. Forget the upload progress for this database, so
		// that the next Prepare starts again from what the object store has.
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

// initialTail returns a new primary's starting list of db's transaction log chunks. To avoid repeating uploads,
// it normally returns the "held" argument, which lists the chunks already in the object store.
//
// It returns an empty list in two cases:
//   - The local log does not continue from those chunks.
//   - An unarchived chunk was uploaded without the extra copy that a restore needs.
func (m *Builder) initialTail(db string, held archivevoter.Tail) archivevoter.Tail {
	end := held.End()
	lacksRestoreCopy := slices.ContainsFunc(m.unarchived(db, held).Parts,
		func(p archivevoter.Part) bool { return p.Object != "" && p.Copy == "" })
	if at, ok := m.cfg.Log.Floor(db, end); !end.IsZero() && ok && at == end && !lacksRestoreCopy {
		return held
	}
	return archivevoter.Tail{Archived: m.cfg.From(db)}
}

// trim drops a database's oldest log chunks to stay within maxRetainedParts and maxRetainedBytes. It keeps
// every chunk that is not archived yet, and never splits a transaction.
func (m *Builder) trim(db string, t archivevoter.Tail) archivevoter.Tail {
	archived := m.cfg.Archived(db)
	done, size := 0, int64(0)
	for _, p := range t.Parts {
		if p.To.Compare(archived) <= 0 {
			done++
		}
		size += p.Size
	}
	// Drop the oldest archived chunks until the limits are met. Never keep part of a transaction: all of its
	// chunks have the same end position, To. So also drop a chunk if it has the same end position as the last
	// one dropped.
	for done > 0 && (len(t.Parts) > maxRetainedParts || size > maxRetainedBytes || t.Parts[0].To == t.Archived) {
		size -= t.Parts[0].Size
		t.Archived, t.Parts = t.Parts[0].To, t.Parts[1:]
		done--
	}
	return t
}

// inlineBytes returns the total size of the inline log chunks of all databases. To save an upload, an inline
// chunk carries its data in its Data field instead of in a separate object.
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

// buildParts splits the durable log records after the given position into chunks, and uploads them to the
// object store. To save an upload, it may instead return a small final chunk with the records in its Data
// field.
func (m *Builder) buildParts(ctx context.Context, db string, after walstream.Position) (parts []archivevoter.Part, err error) {
	goal := m.cfg.Log.Durable(db)
	if goal.Compare(after) <= 0 {
		return nil, nil
	}
	var buf []byte
	// Number of uploaded chunks whose end position, parts[i].To, is already set. A chunk can be uploaded in the
	// middle of a transaction, but gets its position only when the transaction ends.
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
		// This record ends a transaction. Each chunk needs an end position, but positions exist only between
		// transactions. Use this transaction's end for all chunks that do not have one yet.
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

// uploadPart uploads two encrypted copies of a chunk of log records. One is for the cluster's hosts. The other
// uses a different key, so that a restore can read it without the hosts' secret.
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
	group.Go(func() error { return m.cfg.Put(ctx, part.Object, watchedBody{store.Bytes(sealed), m, db}) })
	group.Go(func() error { return m.cfg.Put(ctx, part.Copy, watchedBody{store.Bytes(restoreCopy), m, db}) })
	return part, group.Wait()
}

// The Held method returns the log chunks that the archive voter should store, by database. It copies its
// argument, the voter's current list, and merges in the results of [Builder.Prepare]. A database's last
// position never moves backward. The method does not wait for I/O.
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

// Unneeded filters the given object keys, and returns those that can safely be deleted. These objects must
// stay:
//   - log chunks that the "held" argument or the Builder still refers to
//   - all objects of a database whose [Builder.Prepare] is in progress
//   - the decryption key for restores
//   - objects that package archivevoter deletes itself; see [archivevoter.IsContent]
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

// Covers reports whether the stored commits of each database reach positions[db]. The first argument lists the
// stored commits. A database's last stored commit must be in the same epoch as positions[db], and have an equal
// or higher TXID.
func Covers(held archivevoter.Held, positions map[string]walstream.Position) bool {
	for db, pos := range positions {
		if end := held[db].End(); end.Epoch != pos.Epoch || end.TXID < pos.TXID {
			return false
		}
	}
	return true
}
