package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/api"
)

// writeTraffic writes each proxy's recent requests.
func writeTraffic(b *strings.Builder, p palette, st api.Status) {
	if len(st.Proxies) == 0 {
		return
	}
	b.WriteString("\nrequests of the last five minutes:\n")
	table := newTable(p, "PROXY", "NODE", "SUCCEEDED", "5XX", "HELD", "FAILED")
	for _, t := range listedTraffic(st) {
		table.row(t.Listen, t.Node, fmt.Sprint(t.Succeeded), fmt.Sprint(t.ServerErrors), fmt.Sprint(t.Held), fmt.Sprint(t.Failed))
	}
	_ = table.print(b) // Writing to a strings.Builder never fails.
}

// listedTraffic returns the rows of [writeTraffic]. If there are many read replicas, one row has the sum of the other ones.
func listedTraffic(st api.Status) (rows []api.ProxyTraffic) {
	replicas := slices.DeleteFunc(slices.Clone(st.Nodes), func(n api.Node) bool { return !n.ReadReplica || n.Voter })
	if len(replicas) <= maxListedReplicas {
		return st.Proxies
	}
	sum := api.ProxyTraffic{Listen: "-", Node: "other read replicas"}
	for _, t := range st.Proxies {
		if t.Node == st.Node || !slices.ContainsFunc(replicas, func(n api.Node) bool { return n.Name == t.Node }) {
			rows = append(rows, t)
			continue
		}
		sum.Succeeded += t.Succeeded
		sum.ServerErrors += t.ServerErrors
		sum.Held += t.Held
		sum.Failed += t.Failed
	}
	if len(rows) < len(st.Proxies) {
		rows = append(rows, sum)
	}
	return rows
}
