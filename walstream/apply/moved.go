package apply

import "github.com/lsnode/lsnode/walstream"

// Previous returns the position in the state file, without checking that the state file describes the open
// database file. The position is zero if applications may have written to the database after it was recorded.
// sameInode reports whether the recorded inode number matches the open file's, as it does after a remount that
// changed only the device number.
//
// After [StartUnknown], a caller can use Previous to recognize a replica that was moved with its state file.
func (r *Replica) Previous() (at walstream.Position, sameInode bool) {
	r.record.Lock()
	defer r.record.Unlock()
	s := r.record.state.last
	if s.maybeDirty {
		return walstream.Position{}, false
	}
	return s.position, s.file.Inode == r.c.DB.Identity().Inode
}
