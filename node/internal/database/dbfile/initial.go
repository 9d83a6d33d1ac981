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

// Comparison records that the hosts are comparing their existing files of a new database, to choose the one
// that the cluster starts from (see package initial). It is stored in the database's state directory until
// this node has a log of the database, or there is nothing left to compare.
type Comparison struct {
	// Bootstrap is set if the comparison started when the cluster was created, not for a database that was
	// added later.
	Bootstrap bool `json:"bootstrap,omitempty"`
	// Hosts is the number of hosts that must have joined the cluster before the primary may choose a file.
	Hosts int `json:"hosts,omitempty"`
	// Several is set once more than one host has reported a file that contains rows.
	Several bool `json:"several,omitempty"`
}

// comparisonRecord is the content of comparison.json.
type comparisonRecord struct {
	Version int `json:"version"` // 0 if there is no record
	Comparison
	// Checksum is the checksum of this host's file as reported to the primary, or 0 if none was reported.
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

// updateComparisonLocked durably updates comparison.json, and creates it if necessary. It does nothing if
// the database already has a log. The caller holds d.content.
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

// Comparison returns the record of the hosts' ongoing comparison of their files for this new database, or
// nil if there is none.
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

// RecordComparison durably records that the hosts are comparing their files for this new database. It does
// nothing if the database already has a log.
func (d *Database) RecordComparison(c Comparison) error {
	defer d.LockContent()()
	return d.updateComparisonLocked(func(r *comparisonRecord) { r.Comparison = c })
}

// EndComparison removes comparison.json and releases the file's write lock.
func (d *Database) EndComparison() error {
	return errors.Join(durable.Remove(d.comparisonPath()), d.Thaw())
}

// FreezeInitial takes the file's write lock, records that the file is being compared with those of other
// hosts, and returns its description. The lock is held until the database is opened or [Database.Thaw] or
// [Database.EndComparison] is called. The file is not read again while it stays locked and unchanged.
func (d *Database) FreezeInitial(ctx context.Context) (InitialFile, error) {
	defer d.LockContent()()
	if err := d.freezeLocked(ctx); err != nil {
		return InitialFile{}, err
	}
	file := d.frozen.InitialFile
	return file, d.updateComparisonLocked(func(r *comparisonRecord) { r.Checksum = file.Checksum })
}

// freezeLocked takes the write lock of the file at the path, computes its checksum, and stores both in
// d.frozen. The caller holds d.content.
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

// frozenLocked reports whether d.frozen holds the write lock of the file at the database's path. If the
// locked file was moved or overwritten, it releases the lock and returns false.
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

// ResolveComparison handles this host's own file after the primary has chosen another host's file as the
// initial content of a new database. If the file matches a state of the cluster's database, it becomes the
// replica. Otherwise it is renamed. A file that was never compared, or differs and has changed since the
// comparison, is left alone.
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

// recogniseOrdinary checks whether the cluster's database once had the content of the unfenced file at the
// path. If so, it starts the log at that position. It returns the file's checksum and keeps the file's
// write lock. [Database.Settle] compares the file with the log again, so a write that slips in before the
// fence is quarantined.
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
	// Fence only a file in WAL mode. Any other file must first be converted to WAL mode, and the fence would
	// block that write.
	if f.WAL() {
		if err := f.SetMark(ctx, sqlitefile.MarkFenced); err != nil {
			return false, f.Checksum, errors.Join(err, d.thawLocked())
		}
	}
	return true, f.Checksum, d.beginLogAt(ctx, at, f.PageSize(), uint32(f.Size/int64(f.PageSize())))
}
