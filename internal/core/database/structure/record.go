package structure

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

const (
	day  = 24 * time.Hour
	week = 7 * day
)

// ErrInterrupted is wrapped by the error of a check that has given way to other work.
var ErrInterrupted = errors.New("the check was interrupted")

// Record is the outcome of a database's checks so far. The zero value means that there has been none.
type Record struct {
	Version int       `json:"version"`
	At      time.Time `json:"at"` // when the last check ended
	// DurationMS is how long that check took.
	DurationMS int64 `json:"duration_ms,omitempty"`
	// NotChecked says why the last check did not complete, and is empty if it did.
	NotChecked  string `json:"not_checked,omitempty"`
	Interrupted bool   `json:"interrupted,omitempty"` // see [ErrInterrupted]

	// Checksum identifies the content at the last complete check.
	Checksum walstream.Checksum `json:"checksum,omitempty"`
	// Passed is the transaction at which a check last passed.
	Passed walstream.TXID `json:"passed,omitempty"`
	// Finding describes the damage that the last complete check found, and Sites lists where that damage is.
	Finding  string   `json:"finding,omitempty"`
	Sites    []string `json:"sites,omitempty"`
	Accepted bool     `json:"accepted,omitempty"`
	// Replicated means that the checksums of the damaged pages have passed. The log and the archive then have the same
	// damage, which is not just a fault of this node's disk.
	Replicated bool `json:"replicated,omitempty"`
	// Restore is the transaction that an operator should restore because of the finding, or 0 if the archive has none.
	Restore walstream.TXID `json:"restore,omitempty"`
	// Rollback is the transaction of a rollback that no check has covered yet, or 0.
	Rollback walstream.TXID `json:"rollback,omitempty"`

	// Cookie is the schema cookie that the node has last seen. CookieSince is where the span of the next pass starts.
	Cookie      uint32             `json:"cookie,omitempty"`
	CookieSince walstream.Position `json:"cookie_since,omitzero"`
	// Intact lists the states that are known to be intact, oldest first.
	Intact []Span `json:"intact,omitempty"`
}

// After returns the record after a check of the content at a position. err is the result of [sqlitedb.DB.CheckStructure].
func (r Record) After(at walstream.Position, err error, now time.Time) Record {
	interrupted := errors.Is(err, ErrInterrupted)
	if !interrupted && at.TXID >= r.Rollback {
		r.Rollback = 0
	}
	if err != nil && !errors.Is(err, sqlitedb.ErrMalformed) {
		r.At, r.NotChecked, r.Interrupted = now, err.Error(), interrupted
		return r
	}
	next := Record{At: now, Checksum: at.Checksum, Rollback: r.Rollback,
		Cookie: r.Cookie, CookieSince: r.CookieSince, Intact: r.Intact}
	if err == nil {
		next.Passed = at.TXID
		if r.Finding != "" {
			next.CookieSince = at // the repair may have left the schema alone
		}
		return next
	}
	next.Sites, next.Finding = sitesOf(err), strings.TrimPrefix(err.Error(), sqlitedb.ErrMalformed.Error()+": ")
	if r.Explains(err) {
		next.Replicated = r.Replicated
		// A partial list can hide new damage, unless the content is the same.
		sameDamage := listsAll(err) || at.Checksum == r.Checksum
		next.Accepted = r.Accepted && sameDamage
	}
	if r.Passed <= at.TXID { // a failover may have lost the passing transaction
		next.Passed, next.Restore = r.Passed, r.Restore
	}
	return next
}

// Advise returns the record with the transaction to restore, unless its finding has been cleared meanwhile.
func (r Record) Advise(restore walstream.TXID) Record {
	if r.Finding != "" {
		r.Restore = restore
	}
	return r
}

// Confirm returns the record after the checksums have passed for the damage at the given sites.
func (r Record) Confirm(sites []string) Record {
	if slices.Equal(r.Sites, sites) {
		r.Replicated = true
	}
	return r
}

// Failing reports whether there is a finding that no operator has accepted.
func (r Record) Failing() bool { return r.Finding != "" && !r.Accepted }

// AuditDue reports whether the audit should check content with the given checksum.
func (r Record) AuditDue(content walstream.Checksum, now time.Time) bool {
	switch {
	case r.Interrupted:
		return r.olderThan(day, now)
	case r.NotChecked == "" && r.Checksum == content:
		return false
	}
	return r.olderThan(week, now)
}

// Spared returns the record of a primary that leaves the check to its followers. It does not try again, so it forgets an
// incomplete check.
func (r Record) Spared() Record {
	if r.NotChecked != "" && r.Finding == "" {
		r.At, r.DurationMS, r.NotChecked, r.Interrupted, r.Checksum = time.Time{}, 0, "", false, 0
	}
	return r
}

// RepeatDue reports whether a database at the given transaction is due for a check outside the audit: after a rollback, and
// daily for a finding. An interrupted check is repeated after an hour.
func (r Record) RepeatDue(at walstream.TXID, now time.Time) bool {
	rolledBack := r.Rollback != 0 && at >= r.Rollback
	switch {
	case r.Interrupted:
		return (rolledBack || r.Failing()) && r.olderThan(time.Hour, now)
	case rolledBack:
		return true
	}
	return r.Failing() && r.olderThan(day, now)
}

// BeforeRollback returns the record for a rollback that is about to commit as the given transaction. The state that
// returns may be malformed, so a check becomes due, even right after an interrupted one.
func (r Record) BeforeRollback(txid walstream.TXID) Record {
	r.Rollback, r.Interrupted = txid, false
	return r
}

// olderThan also holds if the clock has since been set back by more than age.
func (r Record) olderThan(age time.Duration, now time.Time) bool { return now.Sub(r.At).Abs() >= age }

// Status returns the record as the API shows it, or nil if there has been no check.
func (r Record) Status() *api.Structure {
	s := &api.Structure{State: api.StructureOK, At: r.At.UTC().Format(time.RFC3339), DurationMS: r.DurationMS,
		Accepted: r.Accepted}
	switch {
	case r.Finding != "":
		s.State, s.Detail = api.StructureMalformed, r.Finding
	case r.NotChecked != "":
		s.State, s.Detail = api.StructureNotChecked, r.NotChecked
	case r.At.IsZero():
		return nil
	}
	if r.Passed != 0 {
		s.PassedTXID = r.Passed.String()
	}
	if r.Restore != 0 {
		s.RestoreTXID = r.Restore.String()
	}
	return s
}
