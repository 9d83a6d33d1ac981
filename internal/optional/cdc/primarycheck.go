package cdc

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lsnode/lsnode/internal/optional/cdc/sink"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/walstream"
)

// methodSinks is the RPC method by which a follower asks the primary which sinks it delivers to.
const methodSinks = "changes.sinks"

// primaryCheckInterval is how often a follower compares its change data capture settings with the primary's.
// The primary can reload its settings at any time.
const primaryCheckInterval = 3 * time.Second

// sinksResponse is the primary's change data capture configuration, as it is sent to a follower that calls
// [methodSinks].
type sinksResponse struct {
	Changes []string `json:"changes"` // name patterns of the databases that have a change log
	// Database name patterns by sink name. An empty list means all databases.
	Sinks map[string][]string `json:"sinks"`
}

// This method checks whether the primary is configured to send db's row changes to the named receiver, such as
// a webhook. It returns the command-line option that the primary lacks, or "" if none is missing.
func (r sinksResponse) missing(receiver, db string) string {
	patterns, configured := r.Sinks[receiver]
	switch {
	case !configured:
		return "--changes-to " + receiver
	case len(patterns) > 0 && !walstream.NameFits(db, patterns):
		return "db=" + db + " in --changes-to " + receiver
	case !walstream.NameFits(db, r.Changes):
		return "--changes " + db
	}
	return ""
}

// handleSinks serves [methodSinks].
func (s *senders) handleSinks(context.Context, string, []byte) (any, error) {
	response := sinksResponse{Changes: s.feeds.Config.Changes, Sinks: map[string][]string{}}
	receivers, _ := sink.ParseReceivers(s.Receivers()) // already validated with the configuration
	for _, r := range receivers {
		response.Sinks[r.Name] = r.Databases()
	}
	return response, nil
}

// primaryCheck detects receivers of row changes, such as webhooks, that are configured on this follower but not
// on the primary. Such receivers get nothing, because only the primary delivers. Only the follower can notice
// the mistake.
type primaryCheck struct {
	mu sync.Mutex
	// The primary's epoch when this node last checked which receivers of row changes the primary has
	// configured. It is 0 before the first check. Guarded by mu.
	epoch    uint64
	name     string        // name of the primary; guarded by mu
	response sinksResponse // guarded by mu
	// The map has an entry for each database and sink, such as a webhook, that this node is configured for but
	// the primary is not. The value is the time when the mismatch was first noticed. Guarded by mu.
	since map[sink.Pair]time.Time
}

// The problem method returns an error if the primary is not configured to send db's row changes to the named
// receiver. The returned time is when this node first noticed the problem.
//
// The method uses the result saved by [primaryCheck.record], and ignores a result from another epoch.
func (c *primaryCheck) problem(epoch uint64, receiver, db string) (time.Time, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	since, found := c.since[sink.Pair{Receiver: receiver, Database: db}]
	if !found || c.epoch != epoch {
		return time.Time{}, nil
	}
	return since, fmt.Errorf("the primary, %s, runs without %s and delivers nothing; add that setting there, "+
		"or switch over to a node that has it",
		c.name, c.response.missing(receiver, db))
}

// The record method compares this node's sink configuration with the primary's, because only the primary
// delivers row changes. It remembers each pair of receiver and database that is configured here but not on the
// primary.
//
// It returns true if it finds a mismatch that the previous call did not find.
func (c *primaryCheck) record(epoch uint64, name string, response sinksResponse, pairs []sink.Pair) (worse bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	since := map[sink.Pair]time.Time{}
	for _, pair := range pairs {
		if response.missing(pair.Receiver, pair.Database) == "" {
			continue
		}
		if since[pair] = c.since[pair]; since[pair].IsZero() {
			since[pair], worse = time.Now(), true
		}
	}
	c.epoch, c.name, c.response, c.since = epoch, name, response, since
	return worse
}

// checkPrimary compares this node's sinks with the primary's until ctx is canceled.
func (s *senders) checkPrimary(ctx context.Context) {
	for {
		s.mu.Lock()
		specs, reconfigured := s.specs, s.reconfigured
		s.mu.Unlock()
		var poll <-chan time.Time
		if len(specs) > 0 {
			s.queryPrimary(ctx, specs)
			poll = coalesce.After(primaryCheckInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-reconfigured:
		case <-poll:
		}
	}
}

func (s *senders) queryPrimary(ctx context.Context, specs []string) {
	now := s.feeds.Cluster.State()
	name := now.Nodes[now.Primary.Node].Name
	if now.Primary.Node == s.feeds.Cluster.Self() {
		s.primary.record(now.Primary.Epoch, name, sinksResponse{}, nil)
		return
	}
	ctx, cancel := context.WithTimeout(ctx, primaryCheckInterval)
	defer cancel()
	var response sinksResponse
	if s.feeds.Cluster.Call(ctx, now.Primary.Node, methodSinks, struct{}{}, &response) != nil {
		return // The primary is unreachable, which the node's status already shows, or its version lacks this RPC method.
	}
	var pairs []sink.Pair
	receivers, _ := sink.ParseReceivers(specs) // already validated with the configuration
	for db := range s.feeds.names() {
		for _, r := range receivers {
			if r.Wants(db) {
				pairs = append(pairs, sink.Pair{Receiver: r.Name, Database: db})
			}
		}
	}
	if s.primary.record(now.Primary.Epoch, name, response, pairs) {
		s.feeds.Shared.Logger.Warn("the primary does not deliver to a sink that is configured on this node; see lsnode status",
			"primary", name)
	}
}
