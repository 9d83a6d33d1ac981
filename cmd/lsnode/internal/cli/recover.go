//go:build linux && cgo

package cli

import (
	"cmp"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/replication/quorum"
)

type recoverCmd struct {
	jsonFlag
	DataDir string `help:"Data directory of the surviving node, which must be stopped." placeholder:"DIR"`
	Yes     bool   `help:"Do not ask for confirmation."`
}

// Run implements "lsnode recover".
func (c *recoverCmd) Run(a *app) error {
	if c.DataDir = cmp.Or(c.DataDir, a.installedDataDir()); c.DataDir == "" {
		return usagef("no local node found; pass the surviving node's --data-dir")
	}
	var (
		survivor replication.SurveyedNode
		all      recoverResult
	)
	err := replication.RecoverNode(a.ctx, c.DataDir, a.logger(), func(s replication.Survey) error {
		survivor = s.Nodes[0]
		all = newRecoverResult(s)
		out := a.out
		if c.JSON {
			out = a.err // Print the members' positions to standard error, so that standard output holds only JSON.
		}
		if err := showSurvey(a, out, s); err != nil {
			return err
		}
		if all.Archives = a.compareArchives(c.DataDir, survivor); c.Yes {
			return a.ctx.Err() // the operator may have interrupted the comparison
		}
		return a.confirm(fmt.Sprintf("Continue with %s as the only member?", survivor.Name))
	})
	if err != nil {
		return fmt.Errorf("recover: %w", err)
	}
	formerReplica := ""
	if !survivor.Voter {
		formerReplica = "If it was a read replica, first remove --nonvoter from its settings, because it is now the primary.\n"
	}
	return c.showMessage(a, all,
		"%s is now the cluster's only member. Start it as before (lsnode run), then join new nodes.\n%s"+
			"Former members that return rejoin automatically and quarantine any commits that the cluster lacks.\n",
		survivor.Name, formerReplica)
}

// recoverResult is the output of "recover --json": the surviving node, and each member's positions at the
// time of the recovery.
type recoverResult struct {
	Cluster  string            `json:"cluster"`
	Node     string            `json:"node"`
	Ahead    []string          `json:"ahead"` // members that were ahead of the surviving node in some database
	Members  []recoveredMember `json:"members"`
	Archives []comparedArchive `json:"archives,omitempty"`
}

type recoveredMember struct {
	Name      string                    `json:"name"`
	Address   string                    `json:"address"`
	Voter     bool                      `json:"voter"`
	Error     string                    `json:"error"` // why the member did not respond; empty if it did
	Databases map[string]quorum.LastTxn `json:"databases"`
}

func newRecoverResult(s replication.Survey) recoverResult {
	r := recoverResult{Cluster: s.Cluster, Node: s.Nodes[0].Name, Ahead: append([]string{}, s.Ahead()...)}
	for _, n := range s.Nodes {
		m := recoveredMember{Name: n.Name, Address: n.Address, Voter: n.Voter, Databases: n.Databases}
		if n.Err != nil {
			m.Error = n.Err.Error()
		}
		if m.Databases == nil {
			m.Databases = map[string]quorum.LastTxn{}
		}
		r.Members = append(r.Members, m)
	}
	return r
}

// showSurvey prints each member's positions and warns about the commits that the recovery may lose.
func showSurvey(a *app, out io.Writer, s replication.Survey) error {
	table := newTable(a.palette(out), "NODE", "ADDRESS", "VOTER", "DATABASE", "EPOCH", "TXID", "MADE")
	lost := []string{}
	for _, n := range s.Nodes {
		if n.Err != nil {
			lost = append(lost, n.Name)
			table.row(n.Name, n.Address, yesNo(n.Voter), "not responding", "", "", "")
			continue
		}
		for _, db := range s.Databases {
			has, ok := n.Databases[db]
			if !ok {
				table.row(n.Name, n.Address, yesNo(n.Voter), db, "", "nothing", "")
				continue
			}
			table.row(n.Name, n.Address, yesNo(n.Voter), db, fmt.Sprint(uint64(has.Epoch)), fmt.Sprint(uint64(has.TXID)),
				has.At.Local().Format(time.DateTime))
		}
	}
	if err := table.print(out); err != nil {
		return err
	}
	if len(lost) > 0 {
		a.messagef("Commits that %s had and %s lacks will be lost, even if a sync acknowledged them: "+
			"all commits after those shown.\n",
			strings.Join(lost, " and "), s.Nodes[0].Name)
	}
	if ahead := s.Ahead(); len(ahead) > 0 {
		a.messagef("%s has more commits than %s; recover there instead to lose less data.\n", strings.Join(ahead, " and "),
			s.Nodes[0].Name)
	}
	a.messagef("Make sure that the other nodes are stopped, not just unreachable from this host: two primaries would diverge.\n")
	return nil
}
