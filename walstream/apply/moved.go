package apply

import "github.com/lsnode/lsnode/walstream"

// Previous returns the replica's last position from the state file, and reports whether the database file still
// has the inode number that was saved with it. Moving or replacing the database file does not affect the
// returned position.
//
// If the state file says that applications may have written to the database, the results are zero and false.
func (r *Replica) Previous() (at walstream.Position, sameInode bool) {
	r.record.Lock()
	defer r.record.Unlock()
	s := r.record.state.last
	if s.maybeDirty {
		return walstream.Position{}, false
	}
	return s.position, s.file.Inode == r.c.DB.Identity().Inode
}
