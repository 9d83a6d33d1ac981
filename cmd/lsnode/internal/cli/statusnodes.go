package cli

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/api"
)

// maxListedReplicas is the number of read replicas up to which "lsnode status" lists them all. The status page
// uses the same limit.
const maxListedReplicas = 3

// writeNodes writes the table of members: the voters, the other hosts, and then the read replicas that have a
// problem. If there are many read replicas, it only counts the remaining ones. A broken release can reach all
// of them, so it lists only the first few whose application is failing.
func writeNodes(b *strings.Builder, p palette, st api.Status) {
	rank := func(n api.Node) int {
		switch {
		case n.Voter:
			return 0
		case !n.ReadReplica:
			return 1
		case describeProblem(n, st) != "":
			return 2
		}
		return 3
	}
	nodes := slices.Clone(st.Nodes)
	slices.SortStableFunc(nodes, func(a, b api.Node) int { return rank(a) - rank(b) })
	replicas := 0
	for _, n := range nodes {
		if rank(n) >= 2 {
			replicas++
		}
	}
	columns := []string{"NODE", "ROLE", "VOTER", "ALIVE", "VERSION", "ADDRESS", "HTTP"}
	reported := func(s api.ApplicationState) bool { return s != "" && s != api.ApplicationUnknown }
	if slices.ContainsFunc(nodes, func(n api.Node) bool { return reported(n.Application) }) {
		columns = append(columns, "APPLICATION")
	}
	if slices.ContainsFunc(nodes, func(n api.Node) bool { return reported(n.JobWorker) }) {
		columns = append(columns, "WORKER")
	}
	if slices.ContainsFunc(nodes, func(n api.Node) bool { return n.ReleaseDir != "" }) {
		columns = append(columns, "RELEASE")
	}
	if slices.ContainsFunc(nodes, func(n api.Node) bool { return rank(n) == 2 }) {
		columns = append(columns, "PROBLEM")
	}
	table := newTable(p, columns...)
	var alive, expiring, failing int
	applications := map[api.ApplicationState]int{} // of the unlisted replicas
	for _, n := range nodes {
		unlisted := replicas > maxListedReplicas && rank(n) == 3 && n.Name != st.Node
		if unlisted && n.Application == api.ApplicationFailing {
			failing++
			unlisted = failing > maxListedReplicas
		}
		switch {
		case unlisted && n.Alive:
			alive++
			applications[n.Application]++
		case unlisted:
			expiring++
		default:
			table.row(nodeRow(columns, n, st)...)
		}
	}
	_ = table.print(b) // Writing to a strings.Builder never fails.
	var rest []string
	if alive > 0 {
		rest = append(rest, fmt.Sprintf("%d alive", alive))
	}
	if alive > 0 && slices.Contains(columns, "APPLICATION") {
		var counts []string
		for _, state := range slices.Sorted(maps.Keys(applications)) {
			counts = append(counts, fmt.Sprintf("%d %s", applications[state], cmp.Or(printable(string(state)), "none")))
		}
		rest = append(rest, "applications: "+strings.Join(counts, ", "))
	}
	if expiring > 0 {
		rest = append(rest, fmt.Sprintf("%d ephemeral and down, to be removed", expiring))
	}
	if len(rest) > 0 {
		fmt.Fprintf(b, "other read replicas: %s (--json lists all)\n", strings.Join(rest, "; "))
	}
}

// nodeRow returns a member's cells in the given columns.
func nodeRow(columns []string, n api.Node, st api.Status) (row []string) {
	cells := map[string]string{
		"NODE": n.Name, "VOTER": yesNo(n.Voter), "ALIVE": yesNo(n.Alive), "VERSION": n.Version, "ADDRESS": n.Address,
		"HTTP": n.HTTP, "APPLICATION": string(n.Application), "WORKER": string(n.JobWorker), "RELEASE": n.ReleaseDir,
		"PROBLEM": describeProblem(n, st),
	}
	if n.Alive { // The role of a node that does not respond is unknown.
		cells["ROLE"] = string(n.Role)
	}
	for _, column := range columns {
		row = append(row, cmp.Or(cells[column], "-"))
	}
	return row
}

// describeProblem returns why a member needs an operator's attention, or "". An ephemeral replica that is down
// needs none. Without a primary no replica is ready, so that is not reported for each of them.
func describeProblem(n api.Node, st api.Status) string {
	switch {
	case !n.Alive && n.Ephemeral:
		return ""
	case !n.Alive:
		return "down"
	case n.DiskFull:
		return "disk full"
	case st.Primary == "":
		return ""
	}
	return string(n.Problem)
}
