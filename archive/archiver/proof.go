package archiver

import (
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// Proof records that the archive was found to be restorable, either by a quick check or by a full test restore.
// The zero value means that this has not happened yet.
type Proof struct {
	TXID walstream.TXID `json:"txid"` // last restorable transaction
	At   time.Time      `json:"at"`   // time of the check
}

const (
	// proofGrace is how late the periodic check of an archive may be before the delay is reported as an error.
	// A periodic test restore may be at least this late as well.
	proofGrace = 6 * time.Hour
	// proofReportInterval limits Raft writes for an idle database. Verifying its archive yields the same TXID
	// every time, so a new result is saved only if it is at least this much newer than the saved one.
	proofReportInterval = time.Hour
)

// Expired returns an error if the archive has gone unverified for too long. A quick check is due at least
// daily, and a full test restore as often as the policy says. Each may be late by a grace period.
//
// Nothing can be verified while a node is down, so the caller passes its start time. The grace periods begin no
// earlier than that time.
//
// A verification that has never succeeded is not an error: the archive may be new, or an older lsnode version
// may have written r.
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
