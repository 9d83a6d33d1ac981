package archiver

import (
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// Proof records that the archive of a database was shown to be restorable. The zero value means no proof.
type Proof struct {
	TXID walstream.TXID `json:"txid"` // last restorable transaction
	At   time.Time      `json:"at"`   // time of the check
}

const (
	// proofGrace is how long a proof may be overdue before the archive counts as failing.
	proofGrace = 6 * time.Hour
	// proofReportInterval is how much newer a proof of the same transaction must be to justify a new report.
	proofReportInterval = time.Hour
)

// Expired returns an error if the restorability check (due at least daily) or the test
// restore is overdue by more than its grace period. A check that fell due before since, when no node could
// run it, counts as due at since. A missing proof is not an error: the report comes from an earlier version
// or from a new archive.
func (r Report) Expired(p Policy, since, now time.Time) error {
	return errors.Join(
		r.Proven.expired("that the archive can be restored was last seen", proveIdle, proofGrace, since, now),
		r.Tested.expired("the archive was last restored to try it out", p.Test, max(p.Test, proofGrace), since, now))
}

func (p Proof) expired(what string, every, grace time.Duration, since, now time.Time) error {
	due := later(p.At.Add(every), since)
	if p.At.IsZero() || every <= 0 || now.Sub(due) <= grace {
		return nil
	}
	return fmt.Errorf("%s at %s, up to transaction %d: the next time has been due since %s", what,
		p.At.UTC().Format(time.RFC3339), p.TXID, due.UTC().Format(time.RFC3339))
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// worthReporting reports whether p differs enough from the last reported proof to justify a report on its
// own.
func (p Proof) worthReporting(lastReport Proof) bool {
	return p.TXID != lastReport.TXID || p.At.Sub(lastReport.At) >= proofReportInterval
}

// expired calls [Report.Expired] for the primary's current report. A missing proof counts as made at the
// start of the term.
func (s *planner) expired(now time.Time) error {
	r := s.report()
	if r.TXID == 0 {
		return nil
	}
	for _, p := range []*Proof{&r.Proven, &r.Tested} {
		if p.At.IsZero() {
			p.At = s.began
		}
	}
	return r.Expired(s.policy, s.began, now)
}
