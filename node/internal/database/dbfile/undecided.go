package dbfile

// Undecided is the error that a new database reports until it is settled which host's file it starts from.
// The hosts are still comparing their files, or the host with the chosen file must first become primary.
type Undecided struct {
	Reason   string
	Conflict bool // The hosts' files differ. The status then shows the database as refused instead of fenced.
	Blocking bool // If set, the primary does not report itself as open for writing while this error lasts.
}

// Error returns the reason.
func (u *Undecided) Error() string { return u.Reason }

// Undecided returns the error that the database last reported if it is an [Undecided], and nil otherwise.
func (p *Progress) Undecided() *Undecided {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.undecided
}
