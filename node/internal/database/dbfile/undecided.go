package dbfile

// Undecided is the error that a new database reports until the cluster knows which host's file to start from.
// The hosts are still comparing their files, their files conflict, or the host with the chosen file must first
// become primary.
type Undecided struct {
	Reason string
	// Conflict is set if the hosts have different files for the database. The status then shows the database's
	// state as "refused" instead of "fenced".
	Conflict bool
	// Blocking keeps the primary from reporting itself as writable until the cluster has chosen which host's
	// file this database starts from.
	Blocking bool
}

// Error returns the reason.
func (u *Undecided) Error() string { return u.Reason }

// Undecided returns the error that the database last reported if it is an [Undecided], and nil otherwise.
func (p *Progress) Undecided() *Undecided {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.undecided
}
