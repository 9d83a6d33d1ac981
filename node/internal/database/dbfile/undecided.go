package dbfile

// Undecided is the error that a new database reports until the cluster knows which host's file to start from.
// The hosts are still comparing their files, their files conflict, or the host with the chosen file must first
// become primary.
type Undecided struct {
	Reason string
	// Conflict is set if the hosts have different files for the database. The status then shows the database's
	// state as "refused" instead of "fenced".
	Conflict bool
	// Blocking is set if the wait for this database's initial content should hold up the whole primary. The
	// primary then does not report itself as writable until the content is chosen.
	Blocking bool
}

// Error returns the reason.
func (u *Undecided) Error() string { return u.Reason }

// Undecided returns the reason why the cluster has not yet chosen this database's initial content. It returns
// nil if the database is not waiting for that choice.
func (p *Progress) Undecided() *Undecided {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.undecided
}
