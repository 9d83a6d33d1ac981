package dbfile

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
	"github.com/lsnode/lsnode/walstream/pagesum"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Comparison records that the cluster is still choosing a database's initial content. Several hosts may already
// have a file for a database that is not replicated yet, so the primary compares those files and picks one (see
// package initial).
//
// Each host stores the record in the database's state directory until replication starts there or nothing is
// left to compare.
type Comparison struct {
	// Bootstrap is set if the hosts began comparing their existing database files when the cluster was created.
	// It is false for a database that was added later.
	Bootstrap bool `json:"bootstrap,omitempty"`
	// Hosts is the number of hosts that must have joined the cluster before the primary may choose which host's
	// file becomes the database's initial content.
	Hosts int `json:"hosts,omitempty"`
	// Several is set once more than one host has reported a file that contains rows.
	Several bool `json:"several,omitempty"`
}

// comparisonRecord is the content of comparison.json.
type comparisonRecord struct {
	Version int `json:"version"` // format version; 0 if comparison.json does not exist
	Comparison
	// Checksum is the checksum of this host's existing database file, as reported to the primary for comparison
	// with other hosts' files. It is 0 if none was reported.
	Checksum uint64 `json:"checksum,omitempty"`
}

const comparisonVersion = 1

// InitialFile describes a host's existing file of a database that is not replicated yet.
type InitialFile struct {
	Size     int64     `json:"size"`
	Modified time.Time `json:"modified"`
	// Checksum is the checksum that the database would have if replication started from this file.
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

func (d *Database) comparisonPath() string { return filepath.Join(d.Dir, "comparison.json") }

func (d *Database) readComparison() (r comparisonRecord, err error) {
	err = durable.ReadJSON(d.comparisonPath(), comparisonVersion, &r)
	return r, err
}

// updateComparisonLocked durably applies a change to comparison.json, which tracks the choice of the host whose
// file a new database starts from. It creates the file if necessary. It does nothing if the database already
// has a log. The caller holds the d.content mutex.
func (d *Database) updateComparisonLocked(change func(*comparisonRecord)) error {
	if !d.TXLog.Last(d.Name).IsZero() {
		return nil
	}
	old, err := d.readComparison()
	if err != nil {
		return err
	}
	r := old
	r.Version = comparisonVersion
	if change(&r); r == old {
		return nil
	}
	if err := durable.MkdirAll(d.Dir); err != nil {
		return err
	}
	return durable.WriteJSON(d.comparisonPath(), r, 0o600)
}

// Comparison returns the stored state of the cluster's choice of the host whose existing file this database
// starts from. It returns nil if no such choice is pending.
func (d *Database) Comparison() (*Comparison, error) {
	if !d.TXLog.Last(d.Name).IsZero() {
		return nil, nil
	}
	r, err := d.readComparison()
	if err != nil || r.Version == 0 {
		return nil, err
	}
	return &r.Comparison, nil
}

// RecordComparison durably records that the cluster is still choosing the host whose existing file this
// database starts from. It does nothing if the database already has a log, which means that replication has
// started.
func (d *Database) RecordComparison(c Comparison) error {
	defer d.LockContent()()
	return d.updateComparisonLocked(func(r *comparisonRecord) { r.Comparison = c })
}

// EndComparison records that this host's database file is no longer being compared with those of other hosts.
// It removes comparison.json and releases the file's write lock.
func (d *Database) EndComparison() error {
	return errors.Join(durable.Remove(d.comparisonPath()), d.Thaw())
}

// FreezeInitial prepares this host's existing database file for comparison with those of other hosts. It takes
// the file's write lock, records the comparison, and returns the file's size, modification time and checksum.
// The file is not read again while it stays locked and unchanged.
//
// Opening the database releases the lock, as do [Database.Thaw] and [Database.EndComparison].
func (d *Database) FreezeInitial(ctx context.Context) (InitialFile, error) {
	defer d.LockContent()()
	if err := d.freezeLocked(ctx); err != nil {
		return InitialFile{}, err
	}
	file := d.frozen.InitialFile
	return file, d.updateComparisonLocked(func(r *comparisonRecord) { r.Checksum = file.Checksum })
}

// freezeLocked takes the write lock of a database file that is not replicated yet, so that the file stays
// unchanged, and computes its checksum. It keeps the locked file and the checksum in d.frozen. The caller holds
// the d.content mutex.
func (d *Database) freezeLocked(ctx context.Context) error {
	if d.opened != nil || !d.TXLog.Last(d.Name).IsZero() {
		return fmt.Errorf("compare %s: it is already being replicated", d.Path)
	}
	if d.frozenLocked() {
		return nil
	}
	f, err := d.freeze(ctx, d.Path)
	if err != nil {
		return err
	}
	sum := walstream.ChecksumFlag
	count, err := f.EachPage(ctx, func(no uint32, data []byte) { sum = sum.XOR(pagesum.Page(no, data)) })
	if err != nil {
		return errors.Join(err, f.Close())
	}
	d.frozen = &frozenFile{f, InitialFile{Size: int64(count) * int64(f.PageSize()), Modified: f.Modified(),
		Checksum: uint64(sum)}}
	return nil
}

// frozenLocked reports whether this node still holds the write lock that freezeLocked took on the database
// file. If the file has been moved or overwritten since, it releases the lock and returns false.
func (d *Database) frozenLocked() bool {
	if d.frozen != nil && d.frozen.Stale() {
		_ = d.thawLocked() // safe to ignore: nothing was written
	}
	return d.frozen != nil
}

// Thaw releases the write lock that [Database.FreezeInitial] took, if it is held.
func (d *Database) Thaw() error {
	defer d.LockContent()()
	return d.thawLocked()
}

func (d *Database) thawLocked() error {
	f := d.frozen
	if d.frozen = nil; f == nil {
		return nil
	}
	return f.Close()
}

// ResolveComparison handles this host's own file after the primary has chosen another host's file as a
// database's initial content. If the local file matches a current or earlier state of the cluster's database,
// it becomes the replica. Otherwise it is renamed, unless it has changed since the hosts compared their files.
//
// A file that took no part in that comparison is left alone.
func (d *Database) ResolveComparison(ctx context.Context, lookup ChecksumLookup) error {
	r, err := d.readComparison()
	if err != nil || r.Version == 0 {
		return err
	}
	if r.Checksum != 0 && d.Unadopted(ctx) {
		known, sum, err := d.recogniseOrdinary(ctx, lookup)
		if err == nil && !known && sum == r.Checksum {
			err = d.ReplaceForeign(ctx)
		}
		if err != nil {
			return err
		}
	}
	return durable.Remove(d.comparisonPath())
}

// recogniseOrdinary checks whether an existing, writable database file has content that the cluster's database
// once had. If so, it starts this node's log at the position of that content, which makes the file a replica.
// It returns the file's checksum and keeps the file's write lock.
//
// An application may still manage to write before the file becomes read-only. [Database.Settle] compares the
// file with the log again and quarantines such a write.
func (d *Database) recogniseOrdinary(ctx context.Context, lookup ChecksumLookup) (known bool, sum uint64, err error) {
	defer d.LockContent()()
	if err := d.freezeLocked(ctx); err != nil {
		return false, 0, err
	}
	f := d.frozen
	at, err := lookup(ctx, walstream.Checksum(f.Checksum))
	if err != nil || at.IsZero() {
		return false, f.Checksum, err
	}
	// Mark the file read-only now only if it is in WAL mode. Any other file must first be converted to WAL
	// mode, and the read-only flag would block that write.
	if f.WAL() {
		if err := f.SetMark(ctx, sqlitefile.MarkFenced); err != nil {
			return false, f.Checksum, errors.Join(err, d.thawLocked())
		}
	}
	return true, f.Checksum, d.beginLogAt(ctx, at, f.PageSize(), uint32(f.Size/int64(f.PageSize())))
}
