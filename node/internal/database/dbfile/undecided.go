package dbfile

// Undecided is the error of a new database while the hosts' files are being compared.
type Undecided struct {
	Reason   string
	Conflict bool // the files differ: the database is shown as refused, otherwise as fenced
	Blocking bool // the primary is not reported as open for writing
}

// Error returns the reason.
func (u *Undecided) Error() string { return u.Reason }

// Undecided returns the error that the database last reported if it is an [Undecided], and nil otherwise.
func (p *Progress) Undecided() *Undecided {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.undecided
}
