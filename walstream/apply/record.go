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
	Mine     bool               // the state file describes the file now at the path
	Open     bool               // applications may have written to the file
	Odd      bool               // the file had content that no application committed; see [Replica.NoteOdd]
	Position walstream.Position // position of the content; zero if unknown, which makes the content unusable
	// Ended reports that the state file holds the size and modification time that the database file had at a
	// clean shutdown.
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

// Recorded returns the record that the state file holds for the database at path, which this process must
// not have open. If either file is missing, it returns the zero Record.
func Recorded(statePath, path string) (Record, error) {
	if _, err := os.Stat(statePath); err != nil {
		return Record{}, ignoreAbsent(err)
	}
	s, err := openState(statePath)
	if err != nil {
		return Record{}, err
	}
	id, err := identify(path)
	return s.last.record(id), ignoreAbsent(err)
}

func ignoreAbsent(err error) error {
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	return err
}

// ExpectWriters durably notes in the state file that applications may soon write to the database, so that a
// later Unfence need not wait for an fsync. The note is cleared when a position is next recorded.
func (r *Replica) ExpectWriters() error {
	r.record.Lock()
	defer r.record.Unlock()
	return r.expectWritersLocked()
}

func (r *Replica) expectWritersLocked() error {
	r.clearReleased()
	return r.changeRecordLocked(func(s *state) { s.maybeDirty, s.tainted, s.end = true, false, sqlitedb.Written{} })
}

// Suspect records in the state file that applications may have written to the replica. It also resets the
// applied position, so Apply fails until Settle or Repair is called. The file size and modification time
// recorded at the last clean shutdown are retained.
func (r *Replica) Suspect() error {
	return r.invalidatePosition(func(s *state) { s.maybeDirty = true })
}

// NoteOdd records in the state file that the database file has content that no application committed, for
// example because a program wrote to it without SQLite. It also resets the applied position, so Apply fails
// until Settle or Repair is called.
func (r *Replica) NoteOdd() error {
	return r.invalidatePosition(func(s *state) { s.maybeDirty, s.tainted = true, true })
}

// Forget writes the fence mark to the file and clears its entry in the state file. Call it when the content
// is no longer needed because anything of value has been saved elsewhere.
func (r *Replica) Forget(ctx context.Context) error {
	if err := r.c.DB.MarkFile(ctx, sqlitefile.MarkFenced); err != nil {
		return err
	}
	r.clearReleased()
	return r.invalidatePosition(func(s *state) { *s = state{} })
}

// invalidatePosition calls the function change on the recorded state and stores the result. It then resets
// the applied position, because the file's content is no longer known.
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

// shutdownStampLocked returns the file's modification time and size, by which the next Open can tell that
// the file is unchanged. It first checkpoints as far as readers allow, because otherwise the last reader
// would do so on close and change the file. The caller holds r.record.
func (r *Replica) shutdownStampLocked(ctx context.Context) (sqlitedb.Written, error) {
	if err := r.copyFrames(ctx, r.walFrames()); err != nil {
		r.c.Logger.Debug("cannot checkpoint the replica at shutdown; the last connection to close will do so", "path",
			r.c.DB.Path(), "error", err)
	}
	r.clearReleased()
	return r.c.DB.Written()
}

// releasedAttr is the extended attribute that [Release] sets on a former replica when it makes the file
// writable. The attribute is removed when lsnode manages the file again.
const releasedAttr = "user.lsnode.released"

// markReleased sets releasedAttr on f, if the file system supports extended attributes.
func markReleased(f *os.File) error {
	if err := unix.Fsetxattr(int(f.Fd()), releasedAttr, []byte("1"), 0); err != nil && !errors.Is(err, unix.ENOTSUP) {
		return fmt.Errorf("mark the file as released: %w", err)
	}
	return nil
}

// Released reports whether [Release] has made the file an ordinary writable database since lsnode last
// managed it. It is always false on a file system without extended attributes.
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

// RecordOpen records in the state file that applications may have written to the database at path. Unlike
// [Replica.Suspect], it is for a database that this process does not have open.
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
