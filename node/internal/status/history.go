package status

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// Failover converts a failover record to its API form.
func Failover(f state.Failover) api.Failover {
	out := api.Failover{
		Epoch: f.Epoch, Primary: f.Name, Was: f.WasName, Cause: string(f.Cause), At: f.Promoted, OutageMS: f.OutageMS,
		Application: f.Application, ApplicationOutageMS: f.ApplicationOutageMS,
		Timeline: []api.Step{}, Candidates: []api.Candidate{}, Quarantined: []api.Quarantined{},
	}
	old := cmp.Or(f.WasName, "the former primary")
	fenced := old + " fenced its databases"
	if f.Cause == state.CauseGuard {
		fenced = "the guard of " + old + " fenced its databases"
	}
	step := func(at time.Time, name, text string) {
		if !at.IsZero() {
			out.Timeline = append(out.Timeline, api.Step{At: at, Step: name, Text: text})
		}
	}
	step(f.Contact, "contact", "last contact with "+old)
	if f.Stopped != f.Contact {
		step(f.Stopped, "stopped", old+" blocked writes")
	}
	step(f.Fenced, "fenced", fenced)
	step(f.Elected, "elected", f.Name+" won the Raft election")
	step(f.Candidacy, "candidacy", fmt.Sprintf("candidacy committed for epoch %d", f.Epoch))
	step(f.Answered, "answered", describePromises(len(f.Candidates)))
	step(f.Advanced, "advanced", f.Name+" caught up with those voters")
	step(f.Promoted, "promoted", f.Name+" was promoted")
	step(f.Opened, "opened", "databases became writable")
	step(f.Served, "served", "the application became ready for writes")
	step(f.Wrote, "wrote", "first commit")
	// Sort the failover's steps by time, because their order varies. For example, one database can get its
	// first commit before all databases are writable.
	slices.SortStableFunc(out.Timeline, func(a, b api.Step) int { return a.At.Compare(b.At) })
	for _, c := range f.Candidates {
		candidate := api.Candidate{Node: c.Name, Positions: map[string]string{}, More: c.More}
		for db, p := range c.Positions {
			candidate.Positions[db] = fmt.Sprintf("%d/%s", p.Epoch, walstream.TXID(p.TXID))
		}
		out.Candidates = append(out.Candidates, candidate)
	}
	for _, q := range f.Quarantined {
		out.Quarantined = append(out.Quarantined, api.Quarantined{Node: q.Name, Database: q.Database, ID: q.ID,
			Commits: q.Commits, Exact: q.Exact, Found: q.Found})
		out.QuarantinedCommits += q.Commits
	}
	return out
}

func describePromises(voters int) string {
	if voters == 1 {
		return "1 voter accepted the epoch and reported its position"
	}
	return fmt.Sprintf("%d voters accepted the epoch and reported their positions", voters)
}
