package archiver

import (
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// Proof is the result of a successful restorability check or test restore. The zero value means that none
// has succeeded.
type Proof struct {
	TXID walstream.TXID `json:"txid"` // last restorable transaction
	At   time.Time      `json:"at"`   // time of the check
}

const (
	// proofGrace is how long the quick, periodic check of an archive may be overdue before the archive counts
	// as failing. It is also the minimum grace period for the full test restore.
	proofGrace = 6 * time.Hour
	// proofReportInterval limits how often an idle database's restorability checks and test restores are
	// reported to the cluster. A result with the same TXID as the last reported one triggers a report only
	// after this interval.
	proofReportInterval = time.Hour
)

// Expired returns an error if the archive's restorability check (due at least daily) or its test restore is
// overdue by more than a grace period. The since argument is the earliest time at which a node could have run
// them; neither counts as due before then. A check or test that has never succeeded is not an error, because
// the report may come from an earlier version or from a new archive.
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

// worthReporting reports whether the check result p should trigger a report to the cluster. It should if p
// has another TXID than the last reported result, or is at least proofReportInterval newer.
func (p Proof) worthReporting(lastReport Proof) bool {
	return p.TXID != lastReport.TXID || p.At.Sub(lastReport.At) >= proofReportInterval
}

// expired returns an error if a restorability check or test restore is overdue; see [Report.Expired]. If no
// time of a success is recorded for one of them, its interval counts from the creation of the planner. The
// test restore that confirms a repair counts from that repair.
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
