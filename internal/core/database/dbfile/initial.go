package dbfile

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/reconcile"
	"github.com/lsnode/lsnode/internal/core/database/release"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// A Comparison holds the state of choosing a new database's initial content. Several hosts may already have a
// file for the database, so the primary compares those files and picks one (see package initial).
//
// Each host keeps its Comparison on disk until the choice is settled.
type Comparison struct {
	// Bootstrap is set if the database has been waiting for its initial content since the cluster was created.
	// It is false for a database that was added later.
	Bootstrap bool `json:"bootstrap,omitempty"`
	// Hosts is the number of hosts that must have joined the cluster before the primary may choose which host's
	// file becomes the database's initial content.
	Hosts int `json:"hosts,omitempty"`
	// Several is set once the primary learns that more than one host already has data for this database. The
	// primary must then compare the hosts' files to choose the initial content.
	Several bool `json:"several,omitempty"`
}

// comparisonRecord is the content of comparison.json.
type comparisonRecord struct {
	Version int `json:"version"` // format version; 0 if comparison.json does not exist
	Comparison
	// When several hosts already have a file for a new database, the primary compares the files and picks one.
	// Checksum is the checksum of this host's file in that comparison, or 0 if this host submitted no file.
	Checksum uint64 `json:"checksum,omitempty"`
}

const comparisonVersion = 1

// InitialFile describes a host's existing file of a database that is not replicated yet.
type InitialFile struct {
	Size     int64     `json:"size"`
	Modified time.Time `json:"modified"`
	// Checksum covers all pages of the database file. The journal mode is stored in page 1, and replicated
	// databases use WAL mode. To keep checksums comparable, page 1 is hashed as if this file used WAL mode too.
	Checksum uint64 `json:"checksum"`
}

// frozenFile is a file that is not replicated yet, and whose write lock this node holds to keep it
// unchanged.
type frozenFile struct {
	*sqlitedb.Frozen
	InitialFile
}

// ChecksumLookup returns the position at which the cluster's database had the given checksum, or zero if no
// such position is known.
type ChecksumLookup = func(context.Context, walstream.Checksum) (walstream.Position, error)

// comparisonFile is the path of comparison.json.
type comparisonFile string

func (f comparisonFile) read() (r comparisonRecord, err error) {
	err = durable.ReadJSON(string(f), comparisonVersion, &r)
	return r, err
}

func (f comparisonFile) write(r comparisonRecord) error {
	if err := durable.MkdirAll(filepath.Dir(string(f))); err != nil {
		return err
	}
	return durable.WriteJSON(string(f), r, 0o600)
}

// updateComparisonLocked durably changes comparison.json, creating it if necessary. Before replication of a
// database starts, the cluster must pick one host's copy as the initial content, and comparison.json tracks
// that decision. Once the database has a transaction log, updateComparisonLocked does nothing. The caller holds
// the d.content mutex.
func (u *Unadopted) updateComparisonLocked(change func(*comparisonRecord)) error {
	if u.d.History.exists() {
		return nil
	}
	old, err := u.comparison.read()
	if err != nil {
		return err
	}
	r := old
	r.Version = comparisonVersion
	if change(&r); r == old {
		return nil
	}
	return u.comparison.write(r)
}

// Comparison returns the cluster's progress in choosing this database's initial content, as stored on this
// host. Several hosts may already have a copy of a new database, and the cluster must pick one. Comparison
// returns nil if no choice is pending.
func (u *Unadopted) Comparison() (*Comparison, error) {
	if u.d.History.exists() {
		return nil, nil
	}
	r, err := u.comparison.read()
	if err != nil || r.Version == 0 {
		return nil, err
	}
	return &r.Comparison, nil
}

// RecordComparison durably records that the cluster has yet to pick one host's copy of this database as the
// initial content. It does nothing if replication of the database has already started on this node.
func (u *Unadopted) RecordComparison(c Comparison) error {
	defer u.d.LockContent()()
	return u.updateComparisonLocked(func(r *comparisonRecord) { r.Comparison = c })
}

// EndComparison deletes the saved state of a comparison and unlocks this host's database file. A comparison is
// how the cluster picks a new database's initial content from the files that its hosts already have.
func (u *Unadopted) EndComparison() error {
	return errors.Join(durable.Remove(string(u.comparison)), u.Thaw())
}

// FreezeInitial takes the write lock of a database file that is not replicated yet, and returns the file's
// size, modification time and checksum. The primary compares these values across hosts to choose the database's
// initial content. FreezeInitial also stores the checksum on disk. Repeated calls do not reread a file that is
// still locked and unchanged.
//
// [Unadopted.Thaw], [Unadopted.EndComparison] and [Database.Open] release the lock.
func (u *Unadopted) FreezeInitial(ctx context.Context) (InitialFile, error) {
	defer u.d.LockContent()()
	if err := u.freezeLocked(ctx); err != nil {
		return InitialFile{}, err
	}
	file := u.frozen.InitialFile
	return file, u.updateComparisonLocked(func(r *comparisonRecord) { r.Checksum = file.Checksum })
}

// freezeLocked takes the write lock of a database file that is not replicated yet, so that the file stays
// unchanged, and computes its checksum. It keeps the locked file and the checksum in u.frozen. The caller holds
// the d.content mutex.
func (u *Unadopted) freezeLocked(ctx context.Context) error {
	d := u.d
	if d.state.isOpen() || d.History.exists() {
		return fmt.Errorf("compare %s: it is already being replicated", d.Path)
	}
	if u.frozenLocked() {
		return nil
	}
	if err := release.Reclaim(ctx, d.Path, d.Embedded); err != nil {
		return err
	}
	f, err := u.freeze(ctx, d.Path)
	if err != nil {
		return err
	}
	sum := walstream.ChecksumFlag
	count, err := f.EachPage(ctx, func(no uint32, data []byte) { sum = sum.XOR(pagesum.Page(no, data)) })
	if err != nil {
		return errors.Join(err, f.Close())
	}
	u.frozen = &frozenFile{f, InitialFile{Size: int64(count) * int64(f.PageSize()), Modified: f.Modified(),
		Checksum: uint64(sum)}}
	d.state.setHandle(reconcile.Frozen)
	return nil
}

// frozenLocked reports whether this node still holds the write lock that freezeLocked took on the database
// file. If the file has been moved or overwritten since, it releases the lock and returns false.
func (u *Unadopted) frozenLocked() bool {
	if u.d.state.get().Handle == reconcile.Frozen && u.frozen.Stale() {
		_ = u.thawLocked() // safe to ignore: nothing was written
	}
	return u.d.state.get().Handle == reconcile.Frozen
}

// Thaw releases the write lock that [Unadopted.FreezeInitial] took, if it is held.
func (u *Unadopted) Thaw() error {
	defer u.d.LockContent()()
	return u.thawLocked()
}

func (u *Unadopted) thawLocked() error {
	if u.d.state.get().Handle != reconcile.Frozen {
		return nil
	}
	f := u.frozen
	u.frozen = nil
	u.d.state.setHandle(reconcile.Closed)
	return f.Close()
}

// ResolveComparison deals with this host's file after the primary has picked another host's file as a new
// database's initial content. If this host's file was a candidate too, the first matching rule applies:
//   - A file that matches a current or past state of the database becomes the replica.
//   - A file that has changed since the primary compared the candidates stays in place.
//   - A tenant of a running cluster is quarantined. After a failover, the next primary may have decided without
//     seeing this file, so the operator may not know of it.
//   - Any other file is renamed.
func (u *Unadopted) ResolveComparison(ctx context.Context, lookup ChecksumLookup) error {
	d := u.d
	r, err := u.comparison.read()
	if err != nil || r.Version == 0 {
		return err
	}
	if r.Checksum != 0 && u.IsCandidate(ctx) {
		known, sum, err := u.recogniseOrdinary(ctx, lookup)
		switch {
		case err != nil, known, sum != r.Checksum:
		case !r.Bootstrap && d.Supersedes != nil && d.Supersedes(d.Name):
			err = u.QuarantineForeign(ctx)
		default:
			err = u.ReplaceForeign(ctx)
		}
		if err != nil {
			return err
		}
	}
	return durable.Remove(string(u.comparison))
}

// recogniseOrdinary tries to reuse an existing, writable database file as this node's replica. It succeeds if
// the file equals a current or past state of the cluster's database. It also returns the file's checksum.
//
// The file stays write-locked until it is opened as a replica. At that point, an application may manage to
// write before the file becomes read-only. [Database.Settle] detects such a write and copies the file to the
// quarantine directory, where an operator can recover the data.
func (u *Unadopted) recogniseOrdinary(ctx context.Context, lookup ChecksumLookup) (known bool, sum uint64, err error) {
	defer u.d.LockContent()()
	if err := u.freezeLocked(ctx); err != nil {
		return false, 0, err
	}
	f := u.frozen
	at, err := lookup(ctx, walstream.Checksum(f.Checksum))
	if err != nil || at.IsZero() {
		return false, f.Checksum, err
	}
	// Mark the file read-only now only if it is in WAL mode. Any other file must first be converted to WAL
	// mode, and the read-only flag would block that write.
	if f.WAL() {
		if err := f.SetMark(ctx, sqlitefile.MarkFenced); err != nil {
			return false, f.Checksum, errors.Join(err, u.thawLocked())
		}
	}
	return true, f.Checksum, u.beginLogAt(ctx, at, f.PageSize(), uint32(f.Size/int64(f.PageSize())))
}
