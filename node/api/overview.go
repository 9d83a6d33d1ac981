package api

import (
	"context"
	"time"
)

// Overview is the data shown on the status web page: the responding node's status, and the status recently
// reported by the other nodes.
type Overview struct {
	Status     Status         `json:"status"`
	Nodes      []NodeOverview `json:"nodes"`      // the nodes that responded, this node first
	Restorable []Restorable   `json:"restorable"` // omits the databases whose archive has not been listed yet
}

// NodeOverview is the status that one node reports about itself.
type NodeOverview struct {
	Name      string     `json:"name"`
	Role      Role       `json:"role"`
	Databases []Database `json:"databases"`
	Lag       Lag        `json:"lag"`
	Problems  []Finding  `json:"problems,omitzero"` // as in the node's own [Status]
	// Proxies is as in the node's own [Status]. So is Notices, which has only those that every node shows.
	Proxies []ProxyTraffic `json:"proxies,omitempty"`
	Notices []Finding      `json:"notices,omitempty"`
}

// Lag is a time series of a node's replication lag over the last few minutes. Each sample is the maximum
// over the node's databases.
type Lag struct {
	StepMS int `json:"step_ms"` // interval between samples
	// MS holds the lag samples in milliseconds, newest last. A sample is -1 if the node had no lag to measure,
	// for example because it was the primary.
	MS []float64 `json:"ms"`
}

// Restorable is the time range to which the archive can restore a database. It may be slightly out of date.
type Restorable struct {
	Database string    `json:"database"`
	From     time.Time `json:"from,omitzero"` // start of the newest period that the archive covers without a gap
	To       time.Time `json:"to,omitzero"`
	Error    string    `json:"error,omitempty"` // why the archive could not be inspected
}

// Overview returns the node's status and the status reported by the other nodes.
func (c *Client) Overview(ctx context.Context) (Overview, error) {
	return getAs[Overview](ctx, c, "/v1/overview", nil)
}
