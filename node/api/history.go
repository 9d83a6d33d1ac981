package api

import (
	"context"
	"net/url"
	"time"
)

// History lists the cluster's most recent changes of primary, oldest first.
type History struct {
	Failovers []Failover `json:"failovers"`
	// Timing lists the most recent changes of the cluster's timing level, oldest first. The level sets the
	// lease duration and election timeouts. The field is omitted if there were no changes.
	Timing []TimingChange `json:"timing,omitempty"`
}

// Failover describes one change of primary. The times of the promotion and of the steps in Timeline come from
// the new primary's clock.
type Failover struct {
	Epoch   uint64 `json:"epoch"`
	Primary string `json:"primary"` // name of the new primary
	Was     string `json:"was"`     // name of the previous primary; empty if there was none
	// Cause is the reason for the change of primary:
	//   - "start": there was no previous primary.
	//   - "restart": the same node became primary again.
	//   - "switchover": the old primary handed over its role.
	//   - "archive": the old primary handed over because it could not write to the archive (--archive-failover).
	//   - "guard": the old primary died, hung or could not renew its lease, and its guard process made the databases read-only.
	//   - "fenced": the old primary made its databases read-only itself, for example after losing its lease.
	//   - "lost": the old primary disappeared without notice.
	Cause string    `json:"cause"`
	At    time.Time `json:"at"` // time of the promotion
	// OutageMS is how long the cluster accepted no writes, in milliseconds. It runs from the last contact with
	// the old primary, or from when that node blocked writers for a switchover, until the new primary became
	// writable. It is 0 if unknown, or if the new primary is not writable yet.
	OutageMS float64 `json:"outage_ms"`
	// Application describes the application that the new primary runs with --exec:
	//   - "awaited": it is not known to have become ready for writes, or its first write requests have failed.
	//   - "started": it was started or restarted for this epoch, and has become ready.
	//   - "kept": it has become ready without a restart.
	//
	// It is empty if the node has no such application, or no health check for it, unless proxied writes have failed.
	Application string `json:"application,omitempty"`
	// ApplicationOutageMS is like OutageMS, but runs until that application was ready, and includes the time that
	// the old primary held writes before a handover, such as for its application to exit. It is 0 if unknown.
	ApplicationOutageMS float64       `json:"application_outage_ms,omitempty"`
	Timeline            []Step        `json:"timeline"`
	Candidates          []Candidate   `json:"candidates"`
	QuarantinedCommits  uint64        `json:"quarantined_commits"`
	Quarantined         []Quarantined `json:"quarantined"`
}

// Step is one entry in a failover's timeline. Its Step field is "contact", "stopped", "fenced", "elected",
// "candidacy", "answered", "advanced", "promoted", "opened", "served" or "wrote", and its Text field describes
// what happened.
type Step struct {
	At   time.Time `json:"at"`
	Step string    `json:"step"`
	Text string    `json:"text"` // human-readable description
}

// Find returns the time of the named step, and whether the failover has that step.
func (f Failover) Find(step string) (time.Time, bool) {
	for _, s := range f.Timeline {
		if s.Step == step {
			return s.At, true
		}
	}
	return time.Time{}, false
}

// Candidate holds the database positions that one voter reported while a new primary was being chosen.
type Candidate struct {
	Node      string            `json:"node"`
	Positions map[string]string `json:"positions"` // maps a database name to the voter's position, as EPOCH/TXID
	More      int               `json:"more"`      // number of databases omitted from Positions to limit its size
}

// Quarantined describes commits that a node had but the cluster lost in a failover.
type Quarantined struct {
	Node     string `json:"node"`
	Database string `json:"database"`
	// ID is the name under which the node saved the lost commits in its quarantine directory.
	ID      string    `json:"id"`
	Commits uint64    `json:"commits"`
	Exact   bool      `json:"exact"` // if false, Commits is a lower bound
	Found   time.Time `json:"found"`
}

// History returns the changes of primary that the node knows of.
func (c *Client) History(ctx context.Context) (History, error) {
	return getAs[History](ctx, c, "/v1/history", nil)
}

// Killed is the response to a failover drill, which kills the primary's process to simulate a crash.
type Killed struct {
	Node  string `json:"node"` // name of the killed node
	Epoch uint64 `json:"epoch"`
}

// Drill kills the primary's lsnode process to simulate a crash. If the request is sent to the primary
// itself, the response may be lost.
func (c *Client) Drill(ctx context.Context, timeout time.Duration) (Killed, error) {
	return postAs[Killed](ctx, c, "/v1/drill", url.Values{"kind": {"kill"}, "timeout": {timeout.String()}})
}
