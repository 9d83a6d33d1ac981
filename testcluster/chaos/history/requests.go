package history

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"
)

// syncTimeout is how long the proxy waits for a majority.
const syncTimeout = 5 * time.Second

// Request is a client's record of one HTTP request that went through the proxy, with --proxy-sync. The application
// inserts the request's ID into each of its tenants' databases.
type Request struct {
	ID      int64    `json:"id"`
	Kind    string   `json:"kind"` // the method and path
	Node    string   `json:"node"` // the node whose proxy received it
	Tenants []string `json:"tenants"`
	From    int64    `json:"from"`
	Until   int64    `json:"until"`
	Status  int      `json:"status,omitempty"` // 0 if no response arrived
	Error   string   `json:"error,omitempty"`  // why the response is missing, incomplete or unsuccessful
	// Unseen names the node whose proxy afterwards showed the same client a state without this write.
	Unseen string `json:"unseen,omitempty"`
}

// Confirmed reports whether the client received a complete, successful response.
func (r Request) Confirmed() bool { return r.Status == http.StatusOK && r.Error == "" }

// TenantCopy lists the request IDs in one node's file of a tenant at the end of a run, including duplicates.
type TenantCopy struct {
	Node   string  `json:"node"`
	Tenant string  `json:"tenant"`
	IDs    []int64 `json:"ids"`
}

// Calm is a period without faults, in which one node stayed primary.
type Calm struct {
	From  int64 `json:"from"`
	Until int64 `json:"until"`
}

// checkRequests checks the rules for requests through the proxy. It reports each violated rule once per kind of
// request, with an example.
func (c *checker) checkRequests() {
	type row struct {
		node, tenant string
		id           int64
	}
	stored := map[row]int{}
	for _, file := range c.TenantCopies {
		for _, id := range file.IDs {
			stored[row{file.Node, file.Tenant, id}]++
		}
	}
	violations, confirmed := map[string][]Request{}, map[string]bool{}
	for _, r := range c.Requests {
		var counts []int
		for _, node := range c.Run.Nodes {
			for _, tenant := range r.Tenants {
				counts = append(counts, stored[row{node, tenant, r.ID}])
			}
		}
		calm := slices.ContainsFunc(c.Calms, func(p Calm) bool { return p.From <= r.From && r.Until <= p.Until })
		if c.Run.Crowded && time.Duration(r.Until-r.From) >= syncTimeout {
			calm = false // a busy machine explains a timeout, but not a prompt failure
		}
		for rule, violated := range map[string]bool{
			"were confirmed, but are missing from a replica":          r.Confirmed() && slices.Min(counts) == 0,
			"were executed more than once":                            slices.Max(counts) > 1,
			"were executed although the proxy responded with 503":     r.Status == http.StatusServiceUnavailable && slices.Max(counts) > 0,
			"were confirmed, but the client's next read missed them":  r.Unseen != "",
			"failed although their databases and all nodes were fine": calm && !r.Confirmed(),
		} {
			if violated {
				key := fmt.Sprintf("requests %s %s", r.Kind, rule)
				violations[key] = append(violations[key], r)
			}
		}
		confirmed[r.Kind] = confirmed[r.Kind] || r.Confirmed()
	}
	for _, key := range slices.Sorted(maps.Keys(violations)) {
		c.reportf("%d %s; the first is %+v", len(violations[key]), key, violations[key][0])
	}
	for _, kind := range slices.Sorted(maps.Keys(confirmed)) {
		if !confirmed[kind] {
			c.reportf("no request %s was ever confirmed", kind)
		}
	}
}
