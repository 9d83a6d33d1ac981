package replication

import (
	"context"
	"errors"
	"net"
	"sync"

	"github.com/lsnode/lsnode/cluster/bootstrapvote"
	"github.com/lsnode/lsnode/cluster/discover"
	"github.com/lsnode/lsnode/cluster/secure"
)

// PeerResponse is the result of one peer's RPC.
type PeerResponse[T any] struct {
	Peer     string
	Response T
	Err      error
}

// VisitPeers calls a method on all peers concurrently, as a process that has the token but is not a member. It omits
// the peers that it cannot look up, and returns nothing for a malformed token.
func VisitPeers[T any](ctx context.Context, token string, peers []string, method string, request any) []PeerResponse[T] {
	parsed, err := secure.ParseToken(token)
	if err != nil {
		return nil
	}
	client, err := NewVisitor(parsed)
	if err != nil {
		return nil
	}
	defer client.Close()
	ctx, cancel := context.WithTimeout(ctx, precheckTimeout)
	defer cancel()
	peers, _ = discover.Expand(ctx, net.DefaultResolver, peers)
	visits := make([]PeerResponse[T], len(peers))
	var calls sync.WaitGroup
	for i, peer := range peers {
		calls.Go(func() {
			visits[i].Peer, visits[i].Err = peer, client.Call(ctx, peer, method, request, &visits[i].Response)
		})
	}
	calls.Wait()
	return visits
}

// PeerClusters returns the cluster ID of each peer that responds as a member, and the peers that have another token.
func PeerClusters(ctx context.Context, token string, peers []string) (clusters map[string]string, otherToken []string) {
	clusters = map[string]string{}
	for _, v := range VisitPeers[bootstrapvote.MeetAnswer](ctx, token, peers, bootstrapvote.MethodMeet, struct{}{}) {
		if errors.Is(secure.Explain(v.Err), secure.ErrKeyID) {
			otherToken = append(otherToken, v.Peer)
		} else if v.Response.Cluster != "" {
			clusters[v.Peer] = v.Response.Cluster
		}
	}
	return clusters, otherToken
}
