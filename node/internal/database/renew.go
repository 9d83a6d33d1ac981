package database

import (
	"context"
	"errors"
	"fmt"

	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/walstream/nudge"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// request is one for a copy to be repaired whatever it seems to be.
type request struct {
	found *dbfile.Report // what is damaged; nil: all pages are compared
	done  chan struct{}
}

// Renew asks for the copy to be compared with the primary's, or fetched whole if
// it can't be opened. The channel is closed once it is current again.
func (f *Follower) Renew() <-chan struct{} { return f.Distrust(nil) }

// Distrust is [Follower.Renew] of pages that an examination has found damaged.
func (f *Follower) Distrust(found *dbfile.Report) <-chan struct{} {
	done := make(chan struct{})
	f.renewal.Lock()
	f.renewals = append(f.renewals, request{found, done})
	f.renewal.Unlock()
	nudge.Send(f.anew)
	return done
}

// errAnew says that somebody wants the copy anew.
var errAnew = errors.New("the copy is repaired, as was asked for")

// makeWay takes the error with which a copy that is wanted anew was opened. One that
// nobody can open is put aside, and then there is none.
func (d *Database) makeWay(ctx context.Context, err error) error {
	if sqlitedb.Refused(err) == "" && !errors.Is(err, dbfile.ErrForeign) {
		return err
	}
	d.Logger.Warn("a copy can't be opened and is fetched whole", "database", d.Name, "error", err)
	if err := errors.Join(d.Close(ctx), d.ReplaceForeign(ctx)); err != nil {
		return err
	}
	return fmt.Errorf("open %s: %w", d.Path, dbfile.ErrAbsent)
}

// renewed tells those who wait that the copy is current, unless it has been asked
// for again.
func (f *Follower) renewed() {
	f.renewal.Lock()
	defer f.renewal.Unlock()
	for _, done := range f.renewing {
		close(done)
	}
	f.renewing = nil
}

// takeRenewals tells whether the copy is wanted anew, and what is damaged, if only that is.
func (f *Follower) takeRenewals() (found *dbfile.Report, wanted bool) {
	select {
	case <-f.anew:
	default:
	}
	f.renewal.Lock()
	defer f.renewal.Unlock()
	for _, r := range f.renewals {
		f.renewing = append(f.renewing, r.done)
		found = r.found
	}
	if wanted = len(f.renewals) > 0; len(f.renewals) != 1 {
		found = nil
	}
	f.renewals = nil
	return found, wanted
}
