package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/api"
)

// maxListedReplicas is the number of read replicas up to which "lsnode status" lists them all. The status page
// uses the same limit.
const maxListedReplicas = 3

// writeNodes writes the table of members: the voters, the other hosts, and then the read replicas that have a
// problem. If there are many read replicas, it only counts the remaining ones.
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
	if slices.ContainsFunc(nodes, func(n api.Node) bool { return rank(n) == 2 }) {
		columns = append(columns, "PROBLEM")
	}
	table := newTable(p, columns...)
	var alive, expiring int
	for _, n := range nodes {
		switch unlisted := replicas > maxListedReplicas && rank(n) == 3 && n.Name != st.Node; {
		case unlisted && n.Alive:
			alive++
		case unlisted:
			expiring++
		default:
			role := string(n.Role)
			if role == "" || !n.Alive { // The role of a node that does not respond is unknown.
				role = "-"
			}
			table.row([]string{n.Name, role, yesNo(n.Voter), yesNo(n.Alive), cmp.Or(n.Version, "-"), n.Address,
				cmp.Or(n.HTTP, "-"), cmp.Or(describeProblem(n, st), "-")}[:len(columns)]...)
		}
	}
	_ = table.print(b) // Writing to a strings.Builder never fails.
	var rest []string
	if alive > 0 {
		rest = append(rest, fmt.Sprintf("%d alive", alive))
	}
	if expiring > 0 {
		rest = append(rest, fmt.Sprintf("%d ephemeral and down, to be removed", expiring))
	}
	if len(rest) > 0 {
		fmt.Fprintf(b, "other read replicas: %s (--json lists all)\n", strings.Join(rest, "; "))
	}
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
