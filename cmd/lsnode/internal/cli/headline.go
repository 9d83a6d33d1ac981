package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node/api"
)

// headline states the cluster's condition in the words of the status page; see summarise in page.js.
func headline(p palette, st api.Status) string {
	color, text := green, st.Primary+" is primary."
	switch {
	case writesStopped(st):
		color, text = red, "Writes are stopped."
	case st.Primary == "":
		color, text = red, st.Node+" does not follow the primary."
	case len(st.Problems)+len(st.Notices) > 0:
		color = yellow
	}
	var down []string
	alive := 0
	for _, n := range st.Nodes {
		if n.Alive {
			alive++
		} else if hasProblem(st, n.Name, health.KindNode) {
			down = append(down, n.Name)
		}
	}
	switch last := len(down) - 1; {
	case len(down) == 1:
		text += " " + down[0] + " is down."
	case len(down) > 1:
		text += " " + strings.Join(down[:last], ", ") + " and " + down[last] + " are down."
	case alive < len(st.Nodes):
		text += fmt.Sprintf(" %d of %d nodes are alive.", alive, len(st.Nodes))
	case alive == 1:
		text += " It is the only node."
	case alive > 1:
		text += fmt.Sprintf(" All %d nodes are alive.", alive)
	}
	if len(down) == 0 && len(st.Problems) == 1 {
		text += " 1 problem needs attention."
	} else if len(down) == 0 && len(st.Problems) > 1 {
		text += fmt.Sprintf(" %d problems need attention.", len(st.Problems))
	}
	return p.paint(color, printable(text)) + "\n"
}

// writesStopped reports whether the voters have no primary, or none of those that this node reaches can be primary.
func writesStopped(st api.Status) bool {
	return hasProblem(st, "", health.KindPrimary) || st.Primary == "" && !slices.ContainsFunc(st.Nodes, func(n api.Node) bool {
		return n.Name != st.Node && n.Alive && n.Voter && !n.NoPromote && !hasProblem(st, n.Name, health.KindPrimary, health.KindUnknown)
	})
}

func hasProblem(st api.Status, node string, kinds ...string) bool {
	return slices.ContainsFunc(st.Problems, func(p api.Finding) bool { return p.Node == node && slices.Contains(kinds, p.Kind) })
}
