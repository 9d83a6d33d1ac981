package dbfile

// Undecided is the error of a new database until the primary has chosen which host's file the cluster
// starts from.
type Undecided struct {
	Reason   string
	Conflict bool // The hosts' files differ. The status then shows the database as refused instead of fenced.
	Blocking bool // The primary must not report itself as open for writing while this error lasts.
}

// Error returns the reason.
func (u *Undecided) Error() string { return u.Reason }

// Undecided returns the error that the database last reported if it is an [Undecided], and nil otherwise.
func (p *Progress) Undecided() *Undecided {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.undecided
}
