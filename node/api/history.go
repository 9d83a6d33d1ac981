package api

import (
	"context"
	"net/http"
	"net/url"
	"time"
)

// History is the changes of primary that the cluster has kept, oldest first.
type History struct {
	Failovers []Failover `json:"failovers"`
	// Timing is the newest changes of the timing level, oldest first. It is left out if there were none.
	Timing []TimingChange `json:"timing,omitempty"`
}

// Failover is how one primary came after another. All times are by the new
// primary's clock.
type Failover struct {
	Epoch   uint64 `json:"epoch"`
	Primary string `json:"primary"` // name
	Was     string `json:"was"`     // name of the one before; empty: there was none
	// Cause is "start", "restart" (the same node again), "switchover", "guard" (the
	// old one's guard has closed its databases), "fenced" (it has done so itself) or
	// "lost" (nothing was heard of it).
	Cause string    `json:"cause"`
	At    time.Time `json:"at"` // of the promotion
	// OutageMS is for how long nobody could write: from the last sign of life of the
	// old primary, or from when it kept writers out for a switchover, until the new
	// one was open for writing. 0: not known, or not open yet.
	OutageMS           float64       `json:"outage_ms"`
	Timeline           []Step        `json:"timeline"`
	Candidates         []Candidate   `json:"candidates"`
	QuarantinedCommits uint64        `json:"quarantined_commits"`
	Quarantined        []Quarantined `json:"quarantined"`
}

// Step is one moment of a change of primary: contact, stopped, fenced, elected,
// candidacy, answered, advanced, promoted, opened, wrote.
type Step struct {
	At   time.Time `json:"at"`
	Step string    `json:"step"`
	Text string    `json:"text"` // for people
}

// Find returns when a step was, and whether it was.
func (f Failover) Find(step string) (time.Time, bool) {
	for _, s := range f.Timeline {
		if s.Step == step {
			return s.At, true
		}
	}
	return time.Time{}, false
}

// Candidate is where a voter stood that was asked.
type Candidate struct {
	Node      string            `json:"node"`
	Positions map[string]string `json:"positions"` // by database, EPOCH/TXID
	More      int               `json:"more"`      // databases that are left out
}

// Quarantined is commits that a node had and the cluster has not, since that
// change.
type Quarantined struct {
	Node     string    `json:"node"`
	Database string    `json:"database"`
	ID       string    `json:"id"` // of the entry there
	Commits  uint64    `json:"commits"`
	Exact    bool      `json:"exact"` // otherwise at least so many
	Found    time.Time `json:"found"`
}

func (s *Server) history(w http.ResponseWriter, r *http.Request) {
	writeJSON(w, http.StatusOK, s.cfg.Backend.History(r.Context()))
}

// History returns the changes of primary that the node knows of.
func (c *Client) History(ctx context.Context) (History, error) {
	return getAs[History](ctx, c, "/v1/history", nil)
}

// Killed is the answer to a drill that ends the primary.
type Killed struct {
	Node  string `json:"node"` // name
	Epoch uint64 `json:"epoch"`
}

func (s *Server) drill(w http.ResponseWriter, r *http.Request) {
	if kind := r.URL.Query().Get("kind"); kind != "kill" {
		writeError(w, http.StatusBadRequest, "drill: name it with ?kind=kill; a switchover is POST /v1/switchover")
		return
	}
	s.change(w, r, func(ctx context.Context) (any, error) { return s.cfg.Backend.Drill(ctx) })
}

// Drill ends the primary's lsnode as if it had crashed. The node that is asked
// must be another one to answer for sure.
func (c *Client) Drill(ctx context.Context, timeout time.Duration) (Killed, error) {
	return postAs[Killed](ctx, c, "/v1/drill", url.Values{"kind": {"kill"}, "timeout": {timeout.String()}})
}
