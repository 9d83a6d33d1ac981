package apply

import "github.com/lsnode/lsnode/walstream"

// Previous returns the last position saved on disk, even if it was saved for a different file than the open
// database. This helps to recognize a replica that was moved. The position is zero if applications may have
// written to the database since.
//
// sameInode reports whether the position was saved for a file with the same inode number. That is the case
// after a remount that changed only the device number.
func (r *Replica) Previous() (at walstream.Position, sameInode bool) {
	r.record.Lock()
	defer r.record.Unlock()
	s := r.record.state.last
	if s.maybeDirty {
		return walstream.Position{}, false
	}
	return s.position, s.file.Inode == r.c.DB.Identity().Inode
}
