package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promise"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/cluster/succession"
)

// errHandedOver ends a candidacy in favour of another node.
var errHandedOver = errors.New("leadership was handed over")

// candidate is this node between becoming Raft's leader and its term, in one
// epoch.
type candidate struct {
	c      *Cluster
	data   Data
	epoch  uint64
	term   uint64     // of Raft, in which it leads
	line   state.Line // as of the candidacy
	voters []string
	was    state.Primary // before

	record  state.Failover // so far
	closed  chan struct{}  // closed once this node has answered itself: its databases are
	chosen  bool           // the primary before has handed over to this node
	stopped time.Time      // since when nobody could write; zero: not known
}

// stand commits a candidacy. The state it leaves has all earlier terms, and no
// other can be committed before this one.
func (c *Cluster) stand(ctx context.Context, data Data) (*candidate, error) {
	// A host that was paused may lead by what it remembers.
	if err := c.Raft.VerifyLeader(ctx); err != nil {
		return nil, fmt.Errorf("stand for primary: %w", err)
	}
	// Not after it: this may be a lower term than the one that the command is
	// committed in, and then the term is none; never a later one.
	term := c.Raft.Status().Term
	elected, was := time.Now(), c.State().Primary
	epoch, err := c.Apply(ctx, state.Command{Candidacy: &state.Candidacy{Node: c.Self(), Floor: c.floor()}})
	if err != nil {
		return nil, fmt.Errorf("stand for primary: %w", err)
	}
	c.Confirm(member.Progress{Epoch: epoch})
	d := &candidate{c: c, data: data, epoch: epoch, term: term, line: c.State().Line(), voters: c.Voters(),
		closed: make(chan struct{})}
	if now := c.State().Primary; now.Epoch > was.Epoch { // what Raft had not applied yet
		was = now
	}
	d.was = was
	d.record, d.stopped = c.contacts.Before(was, c.Self())
	d.chosen = c.contacts.Chosen(was, c.Self())
	d.record.Elected, d.record.Candidacy = state.Wall(elected), state.Wall(time.Now())
	return d, nil
}

// plan asks for positions and decides, handing over to another node if that is
// better: then it returns errHandedOver. answered says that a majority has, so
// that nobody below this epoch can write any more.
func (d *candidate) plan(ctx context.Context) (targets map[string]promote.Target, answered bool, err error) {
	answers, err := d.gather(ctx)
	if err != nil {
		return nil, false, err
	}
	d.record.Answered, d.record.Candidates = state.Wall(time.Now()), d.candidates(answers)
	in := promote.Input{Self: d.c.Self(), Voters: d.voters, Databases: d.c.State().Databases, Line: d.line,
		Answers: answers, Chosen: d.chosen, Former: d.was.Node, Excluded: append(d.c.barred(d.voters), d.c.failed()...)}
	for {
		p, err := promote.Choose(in)
		if err != nil {
			return nil, true, err
		}
		if p.HandOver == "" {
			return p.Targets, true, nil
		}
		d.c.logger.Info("hand over candidacy", "epoch", d.epoch, "to", d.c.NameOf(p.HandOver), "reason", p.Reason)
		d.c.tellFenced(ctx, d.epoch, succession.TermEnd{})
		d.c.tried[p.HandOver] = handOver{time.Now(), d.epoch}
		if err := d.c.Raft.TransferTo(ctx, p.HandOver); err == nil {
			return nil, true, errHandedOver
		} else if ctx.Err() != nil {
			return nil, true, context.Cause(ctx)
		} else {
			d.c.logger.Warn("hand over candidacy", "to", d.c.NameOf(p.HandOver), "error", err)
		}
		in.Excluded = append(in.Excluded, p.HandOver)
	}
}

// tryAgain is how long a node that has not become primary after a hand-over gets no other one.
const tryAgain = time.Minute

// handOver is when, and in which epoch, a candidacy was handed over.
type handOver struct {
	at    time.Time
	epoch uint64
}

// failed returns the nodes to which this one has handed a candidacy over lately and that have not
// become primary. Something keeps them from it, such as a damaged file, whatever their logs have.
func (c *Cluster) failed() (nodes []string) {
	terms := c.State().History
	for id, h := range c.tried {
		served := slices.ContainsFunc(terms, func(r state.Term) bool { return r.Node == id && r.Epoch > h.epoch })
		if time.Since(h.at) < tryAgain && !served {
			nodes = append(nodes, id)
		}
	}
	return nodes
}

// gather collects answers until a majority of the voters, this node included, has
// given one, and a moment longer for those that may still have more. Nothing holds
// back the answer of who was primary: it has had that moment while the others waited
// for the end of its lease. Then awaitLast decides whether it is waited for.
func (d *candidate) gather(ctx context.Context) ([]promote.Answer, error) {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	results := make(chan result)
	for _, v := range d.voters {
		wg.Go(func() { d.askLoop(ctx, v, results) })
	}
	var (
		answers []promote.Answer
		silent  = slices.DeleteFunc(slices.Clone(d.voters), archivevoter.Is) // neither answered nor failed once
		grace   <-chan time.Time
		asked   = time.Now()
		moment  = d.c.config.Timing.Renewal / 2 // as configured: a higher level must not delay a failover
		late    = time.After(d.c.Patience())
	)
	for {
		select {
		case r := <-results:
			silent = slices.DeleteFunc(silent, func(v string) bool { return v == r.node })
			if errors.Is(r.err, promise.ErrPromised) {
				return nil, r.err
			}
			if r.err == nil {
				answers = append(answers, r.answer)
			}
		case <-grace:
			return d.awaitLast(ctx, results, answers)
		case <-late:
			return nil, fmt.Errorf("ask for positions in epoch %d: %w: %d of %d voters", d.epoch, promote.ErrNoMajority,
				len(answers), len(d.voters))
		case <-ctx.Done():
			return nil, fmt.Errorf("ask for positions in epoch %d: %w", d.epoch, context.Cause(ctx))
		}
		if len(answers) <= len(d.voters)/2 || !slices.ContainsFunc(answers,
			func(a promote.Answer) bool { return a.Node == d.c.Self() }) {
			continue
		}
		if len(silent) == 0 {
			return d.awaitLast(ctx, results, answers)
		}
		if len(silent) == 1 && silent[0] == d.was.Node {
			grace = time.After(moment - time.Since(asked))
		} else if grace == nil {
			grace = time.After(moment)
		}
	}
}

// result is one voter's answer, or why there is none yet.
type result struct {
	node   string
	answer promote.Answer
	err    error
}

// askLoop asks one voter until it answers; what it says has to be read by
// someone until ctx ends.
func (d *candidate) askLoop(ctx context.Context, node string, results chan<- result) {
	for pause := 20 * time.Millisecond; ; pause = min(2*pause, 500*time.Millisecond) {
		answer, err := d.ask(ctx, node)
		if err != nil {
			d.c.logger.Debug("ask for positions", "epoch", d.epoch, "node", d.c.NameOf(node), "error", err)
		}
		select {
		case results <- result{node: node, answer: answer, err: err}:
		case <-ctx.Done():
			return
		}
		if err == nil || errors.Is(err, promise.ErrPromised) {
			return
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
	}
}

func (d *candidate) ask(ctx context.Context, node string) (promote.Answer, error) {
	request := positionRequest{Epoch: d.epoch, Line: d.line, Recovered: &d.c.State().Recovered}
	switch {
	case node == d.c.Self():
		answer, err := d.c.answerPosition(ctx, request, d.c.SoleVoter())
		if err == nil {
			close(d.closed) // it is asked no more
		}
		return answer, err
	case archivevoter.Is(node):
		return d.c.archive.Ask(ctx, node, d.term, d.epoch, d.closed)
	}
	// A voter holds the request for as long as its promise lasts; an answer that
	// was lost is asked for again.
	ctx, cancel := context.WithTimeout(ctx, 2*d.c.Timing().Lease+2*time.Second)
	defer cancel()
	var answer positionAnswer
	if err := d.c.Call(ctx, node, methodPosition, request, &answer); err != nil {
		return promote.Answer{}, err
	}
	if err := d.checkRecovered(ctx, node, answer); err != nil {
		return promote.Answer{}, err
	}
	if answer.Promised > d.epoch {
		d.c.raiseFloor(answer.Promised)
		return promote.Answer{}, fmt.Errorf("ask node %s: %w: %d", d.c.NameOf(node), promise.ErrPromised, answer.Promised)
	}
	answer.Node = node // whatever it says
	return answer.Answer, nil
}

// positionRequest asks a voter where its databases stand.
type positionRequest struct {
	Epoch uint64     `json:"epoch"`
	Line  state.Line `json:"line"`
	// Recovered is the epoch of the recovery that the candidate continues from. Earlier versions omit it.
	Recovered *uint64 `json:"recovered,omitempty"`
}

// positionAnswer is what a voter answers. A Promised above the request's epoch is
// a refusal.
type positionAnswer struct {
	promote.Answer
	Promised uint64 `json:"promised"`
	// Recovery is a refusal too: the voter continues from this recovery, and the candidate does not.
	Recovery *state.Recovery `json:"recovery,omitempty"`
}

// answerPosition is the voter's side: it waits until its promises allow it, and
// the promise that it gives is durable before the answer.
func (c *Cluster) answerPosition(ctx context.Context, r positionRequest, alone bool) (promote.Answer, error) {
	data := c.currentData()
	if data == nil {
		return promote.Answer{}, fmt.Errorf("answer position in epoch %d: the node is not running yet", r.Epoch)
	}
	if err := c.voter.Ask(ctx, r.Epoch, r.Line.Newest(), alone); err != nil {
		return promote.Answer{}, err
	}
	positions, err := data.Positions(ctx, r.Epoch, r.Line)
	if err != nil {
		return promote.Answer{}, fmt.Errorf("answer position in epoch %d: %w", r.Epoch, err)
	}
	return promote.Answer{Node: c.Self(), Positions: positions, NoPromote: data.NoPromote(), Priority: c.config.Priority,
		Full: c.diskFull()}, nil
}

// candidates returns where the voters stand that have answered, as it is
// recorded.
func (d *candidate) candidates(answers []promote.Answer) []state.Candidate {
	differs := map[string]bool{}
	for _, a := range answers {
		for _, b := range answers {
			for db := range a.Positions {
				differs[db] = differs[db] || a.Positions[db] != b.Positions[db]
			}
		}
	}
	var all []state.Candidate
	for _, a := range answers {
		if d.c.State().IsWitness(a.Node) {
			continue // it has no position
		}
		all = append(all, state.NewCandidate(a.Node, d.c.NameOf(a.Node), a.Positions, differs))
	}
	return all
}
