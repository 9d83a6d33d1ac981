package dbfile

// Undecided is the error that a new database reports until the cluster knows which host's file to start from.
// The hosts are still comparing their files, their files conflict, or the host with the chosen file must first
// become primary.
type Undecided struct {
	Reason string
	// Conflict is set if the hosts start with differing copies of the database and lsnode cannot choose between
	// them.
	Conflict bool
	// A new database cannot be replicated until the cluster picks one host's file as its initial content. If
	// Blocking is set, the primary must not report itself as writable until then. That applies to a cluster's
	// first databases, not to those added later.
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
