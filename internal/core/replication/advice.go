package replication

import (
	"context"
	"log/slog"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/node/api"
)

// adviceInterval is how often a node that waits to join asks for its peers' problems, and how long each has to respond.
const adviceInterval = 5 * time.Second

// Visit returns the role and the problems of the node at an address. The caller need not be a member.
func Visit(ctx context.Context, token secure.Token, address string) (response api.NodeOverview, err error) {
	client, err := NewVisitor(token)
	if err != nil {
		return response, err
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, adviceInterval)
	defer cancel()
	err = client.Call(ctx, address, MethodOverview, OverviewRequest{Problems: true, Brief: true}, &response)
	return response, err
}

// Joiner is the part of a cluster that [Join] needs.
type Joiner interface {
	Join(ctx context.Context, peers []string) error
	Tokens() []secure.Token
}

// Join adds this node to the cluster of the given peers. Only a primary can admit it, so while there is none, Join logs
// a peer's advice whenever that changes.
func Join(ctx context.Context, c Joiner, peers []string, log *slog.Logger) error {
	waiting, stop := context.WithCancel(ctx)
	defer stop()
	go func() {
		for logged := ""; backoff.Sleep(waiting, adviceInterval); {
			tokens := c.Tokens()
			if len(tokens) == 0 { // c.Join loads them first, which can take long on a slow disk
				continue
			}
			if advice := peerAdvice(waiting, tokens[0], peers); advice != "" && advice != logged {
				log.Warn("cannot join until the cluster has a primary", "advice", advice)
				logged = advice
			}
		}
	}()
	return c.Join(ctx, peers)
}

// peerAdvice returns what the first peer that reaches no primary advises, or "" if there is no such peer.
func peerAdvice(ctx context.Context, token secure.Token, peers []string) string {
	addresses, _ := discover.Expand(ctx, net.DefaultResolver, peers) // the join itself reports errors
	for _, address := range addresses {
		peer, err := Visit(ctx, token, address)
		if err != nil || !slices.ContainsFunc(peer.Problems, func(p api.Finding) bool { return p.Kind == health.KindPrimary }) {
			continue
		}
		var advice []string
		for _, p := range peer.Problems {
			if p.Kind == health.KindPrimary || p.Kind == health.KindNode {
				advice = append(advice, p.Message+"; "+p.Remedy)
			}
		}
		return strings.ReplaceAll(strings.Join(advice, ". "), "this node", peer.Name)
	}
	return ""
}
