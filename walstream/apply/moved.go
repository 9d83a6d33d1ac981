package apply

import "github.com/lsnode/lsnode/walstream"

// Previous returns the last position saved on disk, even if the database file has since been moved or replaced.
// sameInode reports whether the file's inode number is unchanged since that save.
//
// If applications may have written to the database since, Previous returns a zero position and false.
func (r *Replica) Previous() (at walstream.Position, sameInode bool) {
	r.record.Lock()
	defer r.record.Unlock()
	s := r.record.state.last
	if s.maybeDirty {
		return walstream.Position{}, false
	}
	return s.position, s.file.Inode == r.c.DB.Identity().Inode
}
