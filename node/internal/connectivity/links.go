// Package connectivity finds voters that run but cannot connect to each other. Such a cluster works until the primary fails,
// and gossip hides the fault, because it probes through third nodes.
//
// A healthy cluster sends nothing for this check. Gossip and the polls between voters dial whenever a packet is lost or
// a connection breaks, and gossip also opens a new connection every ten seconds. If such a dial to a voter has failed,
// this node repeats a round every three seconds:
//
//	node ── dials ──✕ suspect
//	  └── report ──▶ other voters ── ping ──▶ suspect
//
// The link counts as broken after two consecutive rounds in which the dial failed while the same process of the suspect
// responded to a ping. A voter that stops, restarts or is cut off from all others therefore never counts. The following
// reports name the broken link to all members, which forget it when the reports cease.
//
// A broken link is known everywhere after about 10 s, at most 20 s, and is forgotten within 15 s of its repair. It takes
// longer to notice a firewall that blocks only new connections.
package connectivity

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
)

// method is the RPC that carries a [report].
const method = "node.links"

const (
	pollInterval = time.Second     // how often to check for failed dials
	round        = 3 * time.Second // the duration of a round, and so the timeout of its dials and requests
	brokenAfter  = 2               // rounds
	reportTTL    = 2*round + time.Second
)

// Link is one direction between two voters, which are given by ID.
type Link struct{ From, To string }

// report lists the voters that a node cannot connect to. The response maps the ID of each suspect that responds to the
// receiver to the ID of its process.
type report struct {
	From     string   `json:"from"`
	Suspects []string `json:"suspects,omitempty"` // the receiver pings these voters
	Broken   []string `json:"broken,omitempty"`
}

// streak counts the consecutive rounds in which one process of a suspect was running and could not be dialed.
type streak struct {
	life   string
	rounds int
}

// Checker checks this node's links and collects the other voters' reports. It is safe for concurrent use.
type Checker struct {
	member *member.Member

	mu       sync.Mutex
	reported map[Link]time.Time // when each link was last reported as broken; guarded by mu
}

// NewChecker returns the Checker of the local node m.
func NewChecker(m *member.Member) *Checker {
	return &Checker{member: m, reported: map[Link]time.Time{}}
}

// Broken returns the links that are known to be broken, in order. Their ends may since have failed or been removed.
func (c *Checker) Broken() []Link {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.reported, func(_ Link, at time.Time) bool { return time.Since(at) > reportTTL })
	return slices.SortedFunc(maps.Keys(c.reported), func(a, b Link) int {
		return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.To, b.To))
	})
}

// Run checks this node's links to the other voters, while it is a voter itself, until ctx is done.
func (c *Checker) Run(ctx context.Context) error {
	c.member.Server.Handle(method, member.Method(c.handle))
	var streaks map[string]streak
	for ctx.Err() == nil {
		r, voters := report{From: c.member.Self()}, c.member.VotingHosts()
		for _, id := range voters {
			if id != r.From && slices.Contains(voters, r.From) && c.member.Mux.DialFailed(id) {
				if r.Suspects = append(r.Suspects, id); streaks[id].rounds >= brokenAfter {
					r.Broken = append(r.Broken, id)
				}
			}
		}
		if streaks = c.runRound(ctx, r, streaks); len(r.Suspects) == 0 {
			backoff.Until(ctx, coalesce.After(pollInterval))
		}
	}
	return nil
}

// runRound dials the suspects and sends the report, and returns the streaks that continue or start.
func (c *Checker) runRound(ctx context.Context, r report, before map[string]streak) map[string]streak {
	if len(r.Suspects) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, round)
	defer cancel()
	// Only these dials count. Other callers may have given up too early for a distant host.
	var dials sync.WaitGroup
	connected := make([]bool, len(r.Suspects))
	for i, id := range r.Suspects {
		dials.Go(func() {
			if conn, err := c.member.Dial(ctx, id, rpc.Protocol); err == nil {
				connected[i] = true
				_ = conn.Close() // unused, so the error is irrelevant
			}
		})
	}
	lives := c.send(ctx, r)
	<-ctx.Done()
	dials.Wait()
	after := map[string]streak{}
	for i, id := range r.Suspects {
		switch life, running := lives[id]; {
		case connected[i] || !running:
		case before[id].life == life:
			after[id] = streak{life, before[id].rounds + 1}
		default:
			after[id] = streak{life, 1}
		}
	}
	return after
}

// send sends a report to the voters, and also to the other members if it has broken links. It returns the process IDs
// of the suspects that respond to a voter, including this node, whose existing connections may still work.
func (c *Checker) send(ctx context.Context, r report) map[string]string {
	return collect(slices.Collect(maps.Keys(c.member.State().Nodes)), func(id string) (lives map[string]string) {
		// A failed call only leaves the suspects without evidence.
		switch {
		case id == r.From:
			lives, _ = c.handle(ctx, id, r)
		case c.member.IsVoter(id):
			_ = c.member.Call(ctx, id, method, r, &lives)
		case len(r.Broken) > 0 && c.member.Alive(id):
			_ = c.member.Call(ctx, id, method, report{From: r.From, Broken: r.Broken}, nil)
		}
		return lives
	})
}

// handle records a report and pings its suspects. It relays broken links to them, because the sender cannot.
func (c *Checker) handle(ctx context.Context, _ string, r report) (map[string]string, error) {
	c.mu.Lock()
	for _, id := range r.Broken {
		c.reported[Link{r.From, id}] = time.Now()
	}
	c.mu.Unlock()
	if slices.Contains(r.Broken, c.member.Self()) {
		c.member.DoubtAddress()
	}
	ctx, cancel := context.WithTimeout(ctx, round*2/3) // a dead suspect must not make the response late
	defer cancel()
	return collect(r.Suspects, func(id string) map[string]string {
		var ping member.PingAnswer
		if err := c.member.Call(ctx, id, member.MethodPing, member.Empty{}, &ping); err != nil {
			return nil
		}
		if len(r.Broken) > 0 {
			_ = c.member.Call(ctx, id, method, report{From: r.From, Broken: r.Broken}, nil) // the next round repeats it
		}
		return map[string]string{id: ping.Life}
	}), nil
}

// collect calls ask concurrently for each node, and merges the results.
func collect(ids []string, ask func(id string) map[string]string) map[string]string {
	var wg sync.WaitGroup
	results := make([]map[string]string, len(ids))
	for i, id := range ids {
		wg.Go(func() { results[i] = ask(id) })
	}
	wg.Wait()
	all := map[string]string{}
	for _, r := range results {
		maps.Copy(all, r)
	}
	return all
}
