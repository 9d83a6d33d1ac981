package apply

import "github.com/lsnode/lsnode/walstream"

// Previous returns the position in the state file, even if it was recorded for a database file other than the
// open one. The position is zero if applications may have written to the file since. sameInode reports
// whether the recorded file has the same inode number as the open one, as it does after a remount that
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
