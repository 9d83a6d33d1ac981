package api

import (
	"context"
	"net/http"
	"slices"
	"time"
)

// Overview is what the page shows: the answering node's status, and what the
// other nodes have said of themselves just now.
type Overview struct {
	Status     Status         `json:"status"`
	Nodes      []NodeOverview `json:"nodes"` // those that have answered, this one first
	Restorable []Restorable   `json:"restorable"`
}

// NodeOverview is what a node says of itself.
type NodeOverview struct {
	Name      string     `json:"name"`
	Role      Role       `json:"role"`
	Databases []Database `json:"databases"`
	Lag       Lag        `json:"lag"`
}

// Lag is a node's lag over the last minutes, the longest of its databases.
type Lag struct {
	StepMS int       `json:"step_ms"` // between two values
	MS     []float64 `json:"ms"`      // milliseconds, the newest last; -1: none, such as on the primary
}

// Restorable is what the archive can bring back of a database, as it was some
// while ago at most.
type Restorable struct {
	Database string    `json:"database"`
	From     time.Time `json:"from,omitzero"` // of the newest stretch without a gap
	To       time.Time `json:"to,omitzero"`
	Error    string    `json:"error,omitempty"` // why it could not be looked at
}

func (s *Server) overview(w http.ResponseWriter, r *http.Request) {
	o := s.cfg.Backend.Overview(r.Context())
	o.Status = o.Status.normalised()
	o.Nodes, o.Restorable = orEmpty(slices.Clone(o.Nodes)), orEmpty(o.Restorable)
	for i, n := range o.Nodes {
		o.Nodes[i].Databases, o.Nodes[i].Lag.MS = orEmpty(n.Databases), orEmpty(n.Lag.MS)
	}
	writeJSON(w, http.StatusOK, o)
}

// Overview returns what the node knows, and what the others say.
func (c *Client) Overview(ctx context.Context) (Overview, error) {
	return getAs[Overview](ctx, c, "/v1/overview", nil)
}
