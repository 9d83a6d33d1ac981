package archiver

import (
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// Proof records that the archive was found to be restorable, either by a quick restorability check or by a full
// test restore. The zero value means that this has not happened yet.
type Proof struct {
	TXID walstream.TXID `json:"txid"` // last restorable transaction
	At   time.Time      `json:"at"`   // time of the check
}

const (
	// proofGrace is the minimum time for which a periodic verification of the archive must be overdue before it
	// counts as an error.
	proofGrace = 6 * time.Hour
	// proofReportInterval limits Raft writes for idle databases. The archiver periodically verifies each
	// archive and saves the time of success in the Raft state. For an unchanged archive, that time alone
	// triggers at most one write per proofReportInterval.
	proofReportInterval = time.Hour
)

// Expired returns an error if a periodic verification of the archive is overdue by more than a grace period. A
// quick restorability check is due at least daily, and a test restore as often as the policy says.
//
// The since argument is the earliest time at which verification was possible, such as the node's start. Time
// before that does not count as overdue.
//
// An archive with no recorded verification is not overdue. It may be new, or come from an older lsnode version.
func (r Report) Expired(p Policy, since, now time.Time) error {
	return errors.Join(
		r.Proven.expired("restorability check", proveIdle, proofGrace, since, now),
		r.Tested.expired("test restore", p.Test, max(p.Test, proofGrace), since, now))
}

func (p Proof) expired(what string, every, grace time.Duration, since, now time.Time) error {
	due := later(p.At.Add(every), since)
	if p.At.IsZero() || every <= 0 || now.Sub(due) <= grace {
		return nil
	}
	return fmt.Errorf("the last successful %s was at %s, up to transaction %d; the next has been due since %s", what,
		p.At.UTC().Format(time.RFC3339), p.TXID, due.UTC().Format(time.RFC3339))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// worthReporting reports whether p, the result of verifying an archive, differs enough from the last saved
// result to justify a Raft write.
func (p Proof) worthReporting(lastReport Proof) bool {
	return p.TXID != lastReport.TXID || p.At.IsZero() != lastReport.At.IsZero() || p.At.Sub(lastReport.At) >= proofReportInterval
}

// planner.expired returns an error if the archive has gone unverified for too long.
//
// If no verification is on record, the time is counted from the planner's creation. For test restores, a later
// repair of the archive restarts that count.
func (s *planner) expired(now time.Time) error {
	r := s.report()
	if r.TXID == 0 {
		return nil
	}
	if r.Proven.At.IsZero() {
		r.Proven.At = s.began
	}
	if r.Tested.At.IsZero() {
		r.Tested.At = later(s.began, s.tests.cleared)
	}
	return r.Expired(s.policy, s.began, now)
}
