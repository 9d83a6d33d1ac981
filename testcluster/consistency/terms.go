package main

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

const (
	// termPoll is how often each node is asked whether it is primary.
	termPoll = 50 * time.Millisecond
	// termGap is the longest time between two observations of one term. A longer gap could hide an election.
	termGap = 250 * time.Millisecond
)

// watchTerms records when each node is a writable primary, until stop is called.
func (r *round) watchTerms(ctx context.Context) (stop func() []model.Term) {
	ctx, cancel := context.WithCancel(ctx)
	var watchers sync.WaitGroup
	terms := make([][]model.Term, len(r.Nodes))
	for i, n := range r.Nodes {
		watchers.Go(func() { terms[i] = r.newClient(&workload{}, i, impatient).observeTerms(ctx, n) })
	}
	return func() []model.Term {
		cancel()
		watchers.Wait()
		return slices.Concat(terms...)
	}
}

// observeTerms polls one node until ctx is done. A term runs from the first positive response to the last request
// that got one, so it lies within the real term.
func (c *client) observeTerms(ctx context.Context, n *testcluster.Node) (terms []model.Term) {
	for wasPrimary := false; ctx.Err() == nil; sleep(ctx, termPoll) {
		asked := now()
		primary := c.isPrimary(ctx, n)
		if last := len(terms) - 1; primary && wasPrimary && now()-terms[last].Until <= termGap {
			terms[last].Until = asked
		} else if primary {
			terms = append(terms, model.Term{Node: n.Name, From: now(), Until: asked})
		}
		wasPrimary = primary
	}
	return terms
}

// isPrimary reports whether a node responds that it is a writable primary.
func (c *client) isPrimary(ctx context.Context, n *testcluster.Node) bool {
	r, err := c.send(ctx, n, http.MethodGet, n.HTTP+"/primary", nil, nil)
	return err == nil && r.status == http.StatusOK
}
