package succession

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lsnode/lsnode/cluster/bootstrapvote"
	"github.com/lsnode/lsnode/cluster/majority"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/rpc"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/network"
)

// Peer is a voter's ID and address. If the primary dies or hangs, its monitoring process, the guard, uses these
// addresses to ask the voters for an election.
type Peer struct {
	ID      string `json:"id"`
	Address string `json:"address"` // HOST:PORT
}

// campaignResponse reports whether the voter started an election or already knows a new leader.
type campaignResponse struct {
	Began bool `json:"began"`
}

// A Client makes RPCs under a node's identity, but needs no running node and opens no port.
//
// The guard process uses one to tell the voters that its node has died or hangs. A new node uses one to check
// that the old cluster is gone before restoring from the archive.
type Client struct {
	client *rpc.Client
}

// NewClient returns an RPC client that uses the cluster token to authenticate as the node with the given ID.
func NewClient(token secure.Token, node string) (*Client, error) {
	credentials, err := secure.NewCredentials(token, node)
	if err != nil {
		return nil, fmt.Errorf("act on behalf of node %s: %w", node, err)
	}
	config := credentials.ClientConfig(rpc.Protocol)
	return &Client{client: rpc.NewClient(func(ctx context.Context, address string) (net.Conn, error) {
		return dialPeer(ctx, config, address)
	})}, nil
}

// Meet returns the cluster ID of the node at "HOST:PORT", or "" if that node has no cluster yet.
func (s *Client) Meet(ctx context.Context, address string) (cluster string, err error) {
	var answer bootstrapvote.MeetAnswer
	if err := s.client.Call(ctx, address, bootstrapvote.MethodMeet, member.Empty{}, &answer); err != nil {
		return "", err
	}
	return answer.Cluster, nil
}

// dialPeer connects to "HOST:PORT" or "ID@HOST:PORT". With an ID, it fails if a different node is at that
// address.
func dialPeer(ctx context.Context, config *tls.Config, address string) (net.Conn, error) {
	id, hostport, err := mux.SplitAddress(address)
	if err != nil {
		return nil, err
	}
	conn, err := network.DialTLS(ctx, config, hostport)
	if err != nil {
		return nil, fmt.Errorf("dial node %s: %w", address, err)
	}
	peer, err := secure.PeerID(conn.ConnectionState())
	if err == nil && id != "" && peer != id {
		err = mux.ErrWrongNode
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("dial node %s: %w", address, err), conn.Close())
	}
	return conn, nil
}

// Close closes the connections.
func (s *Client) Close() error { return s.client.Close() }

// TellFenced tells the voters that writes have stopped permanently in the given epoch and in all earlier ones.
// It then asks the most suitable voter to start an election immediately. The caller must already have made the
// databases read-only.
//
// TellFenced returns the number of voters that acknowledged the notice. It waits for them until ctx is done,
// but only briefly once a quorum has responded. A voter that misses the notice waits for the lease to expire.
func (s *Client) TellFenced(ctx context.Context, epoch uint64, voters []Peer) (heard int, err error) {
	results := s.notifyAll(ctx, epoch, voters)
	var errs []error
	results = slices.DeleteFunc(results, func(t notifyResult) bool {
		if t.err != nil {
			errs = append(errs, t.err)
		}
		return t.err != nil
	})
	slices.SortStableFunc(results, func(a, b notifyResult) int { return b.fitness.compare(a.fitness) })
	for _, t := range results {
		if t.fitness.Abstains {
			break
		}
		var answer campaignResponse
		err := member.DecodeError(s.client.Call(ctx, mux.At(t.peer.ID, t.peer.Address), methodCampaign, member.Empty{},
			&answer))
		if err != nil {
			errs = append(errs, fmt.Errorf("ask node %s to start an election: %w", t.peer.ID, err))
		}
		if answer.Began {
			break
		}
	}
	return len(results), errors.Join(errs...)
}

// notifyGrace is how long to wait for the remaining voters after a quorum has responded. It is short because a
// quorum can already elect a leader.
const notifyGrace = 30 * time.Millisecond

// notifyResult is one voter's response to a FencedRequest, or the error.
type notifyResult struct {
	peer    Peer
	fitness Fitness
	err     error
}

func (s *Client) notifyAll(ctx context.Context, epoch uint64, voters []Peer) []notifyResult {
	ctx, cancel := context.WithCancel(ctx)
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	results := make(chan notifyResult, len(voters))
	request := FencedRequest{Epoch: epoch, TermEnd: TermEnd{Reason: state.CauseGuard}}
	for _, p := range voters {
		wg.Go(func() {
			t := notifyResult{peer: p}
			t.err = member.DecodeError(s.client.Call(ctx, mux.At(p.ID, p.Address), MethodFenced, request, &t.fitness))
			results <- t
		})
	}
	var (
		all   []notifyResult
		heard int
		grace <-chan time.Time
	)
	for len(all) < len(voters) {
		select {
		case t := <-results:
			all = append(all, t)
			if t.err == nil {
				heard++
			}
		case <-grace:
			return all
		}
		// The quorum is computed from len(voters)+1, because the dead primary is a voter too but is not in the
		// list.
		if grace == nil && majority.Of(len(voters)+1).Reached(heard) {
			grace = time.After(notifyGrace)
		}
	}
	return all
}
