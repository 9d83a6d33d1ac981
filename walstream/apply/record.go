package apply

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
	"golang.org/x/sys/unix"
)

// Record is the information that the state file holds about a database file.
type Record struct {
	// Mine is true if the saved information belongs to the current database file, and not to an earlier file at
	// the same path. Otherwise the other fields are zero.
	Mine bool
	// The Open field is true if the database may have been writable for applications since its position was
	// saved. The Position field may then be out of date.
	Open bool
	// Odd is true if a program was found to have modified the database file without using SQLite.
	Odd bool
	// Position is the position recorded for the file. It is zero if the file's content is unknown.
	Position walstream.Position
	// Ended is true if the last shutdown was clean and recorded the database file's size and modification time.
	// Those values reveal later changes to the file.
	Ended bool
}

func (s *state) record(id sqlitedb.Identity) Record {
	if !s.isForFile(id) {
		return Record{}
	}
	return Record{Mine: true, Open: s.maybeDirty, Odd: s.tainted, Position: s.position, Ended: s.end.Size > 0}
}

// Record returns what the state file currently says about the replica's database file.
func (r *Replica) Record() Record {
	r.record.Lock()
	defer r.record.Unlock()
	return r.record.state.last.record(r.c.DB.Identity())
}

// Recorded reads a replica's saved information from statePath. It returns a zero Record if the state file or
// the database does not exist.
//
// This process must not have the database open.
func Recorded(statePath, path string) (Record, error) {
	if _, err := os.Stat(statePath); err != nil {
		return Record{}, ignoreAbsent(err)
	}
	s, err := openState(statePath)
	if err != nil {
		return Record{}, err
	}
	id, err := identify(path)
	if err != nil {
		return Record{}, ignoreAbsent(err)
	}
	return s.last.record(id), nil
}

func ignoreAbsent(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// ExpectWriters records in the replica's state file that applications may start writing to the database.
// [Replica.Unfence] needs the same flag on disk. If ExpectWriters is called in advance, Unfence needs one fsync
// less.
//
// The flag is cleared when the replica next saves its position.
func (r *Replica) ExpectWriters() error {
	r.record.Lock()
	defer r.record.Unlock()
	return r.expectWritersLocked()
}

func (r *Replica) expectWritersLocked() error {
	r.clearReleased()
	return r.changeRecordLocked(func(s *state) { s.maybeDirty, s.tainted, s.end = true, false, sqlitedb.Written{} })
}

// Suspect marks the replica, in its state file, as possibly modified by applications. The last saved position
// stays in that file, but is no longer trusted.
//
// Replication cannot resume until [Replica.Settle] or [Replica.Repair] sets a position.
func (r *Replica) Suspect() error {
	return r.invalidatePosition(func(s *state) { s.maybeDirty = true })
}

// NoteOdd records on disk that the database file has content that did not come from a SQLite commit, for
// example after a direct write to the file.
//
// The replica's position becomes unknown. Replication cannot resume until the caller sets a new position with
// [Replica.Settle] or [Replica.Repair].
func (r *Replica) NoteOdd() error {
	return r.invalidatePosition(func(s *state) { s.maybeDirty, s.tainted = true, true })
}

// Forget discards the replica's position, in memory and on disk. It also sets the read-only flag in the
// database file's header, in case the flag is missing.
//
// Replication may then overwrite the content, so the caller must first save any data that it wants to keep.
func (r *Replica) Forget(ctx context.Context) error {
	if err := r.c.DB.MarkFile(ctx, sqlitefile.MarkFenced); err != nil {
		return err
	}
	r.clearReleased()
	defer r.expediteCheckpoint() // Run may have retained the WAL until now
	return r.invalidatePosition(func(s *state) { *s = state{} })
}

// invalidatePosition marks the replica's position as unknown, first in the state file and then in memory. The
// function argument makes the necessary edit to the state file's content. If the file cannot be saved, the
// position in memory stays as it was.
func (r *Replica) invalidatePosition(change func(*state)) error {
	r.record.Lock()
	defer r.record.Unlock()
	if err := r.changeRecordLocked(change); err != nil {
		return err
	}
	r.apply.Lock()
	defer r.apply.Unlock()
	r.apply.clean, r.apply.doubt = false, DoubtAll
	r.setApplied(walstream.Position{})
	return nil
}

func (r *Replica) changeRecordLocked(change func(*state)) error {
	s, id := r.record.state.last, r.c.DB.Identity()
	if !s.isForFile(id) {
		s = state{}
	}
	change(&s)
	s.clean, s.file = false, id
	if err := r.record.state.record(s); err != nil {
		return fmt.Errorf("%s: %w", r.c.DB.Path(), err)
	}
	return nil
}

// shutdownStampLocked returns the database file's modification time and size, which the next Open uses to
// detect changes to the file. The caller holds r.record.
func (r *Replica) shutdownStampLocked(ctx context.Context) (sqlitedb.Written, error) {
	if err := r.emptyWAL(ctx); err != nil {
		r.c.Logger.Debug("cannot checkpoint the replica at shutdown; the last connection to close will do so", "path",
			r.c.DB.Path(), "error", err)
	}
	r.clearReleased()
	return r.c.DB.Written()
}

// emptyWAL checkpoints and truncates the WAL, as far as that needs no wait for readers. The next connection would otherwise
// recover the frames, even checkpointed ones, and copy them again when it closes. That changes the modification time.
func (r *Replica) emptyWAL(ctx context.Context) error {
	r.apply.Lock()
	defer r.apply.Unlock()
	frames := r.walFrames()
	if err := r.copyFrames(ctx, frames); err != nil {
		return err
	}
	if replaced, err := r.c.DB.Replaced(); replaced || r.files.Index.Backfill() != frames {
		return err
	}
	if frames > 0 { // Another process may have checkpointed without an fsync.
		if err := r.files.SyncMain(); err != nil {
			return err
		}
	}
	once, cancel := context.WithCancel(ctx)
	cancel()
	_, err := r.apply.w.Restart(once, 0)
	return err
}

// releasedAttr is the extended attribute that [Release] sets when it turns a replica into an ordinary writable
// database. It lets a node recognize that the file was made writable on purpose.
const releasedAttr = "user.lsnode.released"

// markReleased sets releasedAttr on f, if the file system supports extended attributes.
func markReleased(f *os.File) error {
	if err := unix.Fsetxattr(int(f.Fd()), releasedAttr, []byte("1"), 0); err != nil && !errors.Is(err, unix.ENOTSUP) {
		return fmt.Errorf("mark the file as released: %w", err)
	}
	return nil
}

// Released reports whether the database file has the extended attribute that [Release] sets when it makes a
// file writable. It is always false on a file system without extended attributes.
func (r *Replica) Released() bool {
	_, err := unix.Fgetxattr(int(r.files.Main.Fd()), releasedAttr, nil)
	return err == nil
}

func (r *Replica) clearReleased() {
	err := unix.Fremovexattr(int(r.files.Main.Fd()), releasedAttr)
	if err != nil && !errors.Is(err, unix.ENODATA) && !errors.Is(err, unix.ENOTSUP) {
		r.c.Logger.Debug("cannot clear the replica's released attribute", "path", r.c.DB.Path(), "error", err)
	}
}

// RecordOpen saves a note in statePath that applications may have written to the database, so its last saved
// position cannot be trusted.
//
// This process must not have the database open.
func RecordOpen(statePath, path string) error {
	id, err := identify(path)
	if err != nil {
		return err
	}
	s, err := openState(statePath)
	if err != nil {
		return err
	}
	now := s.last
	if !now.isForFile(id) {
		now = state{}
	}
	now.maybeDirty, now.clean, now.file = true, false, id
	return s.record(now)
}
