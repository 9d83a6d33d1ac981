package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/node/api"
)

// RotateToken implements [httpapi.Maintenance].
func (n *Node) RotateToken(ctx context.Context, r api.Rotate) (api.Rotated, error) {
	if r.Cancel {
		if err := n.cluster.Keys.CancelRotation(ctx); err != nil {
			return api.Rotated{}, toAPIError(err)
		}
		return api.Rotated{KeyID: n.cluster.Token().KeyID(), Cancelled: true}, nil
	}
	var next secure.Token
	if r.Token != "" {
		var err error
		if next, err = secure.ParseToken(r.Token); err != nil {
			return api.Rotated{}, fmt.Errorf("rotate the cluster's token: %w: %w", api.ErrRefused, err)
		}
	}
	keyID, err := n.cluster.Keys.RotateToken(ctx, next, r.Force)
	if err != nil {
		return api.Rotated{}, toAPIError(err)
	}
	return api.Rotated{KeyID: keyID, Left: n.leftBehind(keyID)}, nil
}

// leftBehind returns the names of the members that missed the rotation to the cluster token identified by
// keyID. The operator must give them the new token manually.
func (n *Node) leftBehind(keyID string) (names []string) {
	s := n.cluster.State()
	if s.Tokens == nil || s.Tokens.KeyID != keyID {
		return nil
	}
	for _, id := range s.Tokens.Left {
		if m, ok := s.Nodes[id]; ok {
			names = append(names, m.Name)
		}
	}
	return names
}

// tokenStatus returns the key ID of this node's token and the progress of any rotation.
func (n *Node) tokenStatus() api.Token {
	t := api.Token{KeyID: n.cluster.Token().KeyID()}
	if n.cluster.Refused() {
		t.Error = "the other nodes reject this token because the cluster's token was rotated without this node; " +
			"replace the token in the data directory with the new one, and restart the node"
	}
	s := n.cluster.State()
	r := s.Rotation()
	if r == nil {
		return t
	}
	t.Rotation = &api.Rotation{Phase: string(r.Phase), From: r.From, To: r.To, Since: r.Since.Format(time.RFC3339),
		By: r.By, Waiting: []string{}}
	for _, id := range s.WaitsFor() {
		t.Rotation.Waiting = append(t.Rotation.Waiting, s.Nodes[id].Name)
	}
	if r.WaitsForArchive() {
		t.Rotation.Archive = true
		t.Rotation.ArchiveError = n.archives().ProofError()
	}
	return t
}

// tokensChanged passes the new cluster tokens to the NATS replication stream, and rechecks the tokens of the
// HTTP requests in progress; see [httpapi.Access.Recheck].
func (n *Node) tokensChanged(tokens []secure.Token) {
	n.stream.SetTokens(tokens)
	n.http.Access.Recheck()
}

// tokens returns the cluster tokens that this node accepts, for authorizing HTTP requests. There can be more
// than one during a token rotation.
func (n *Node) tokens() (all []string) {
	for _, t := range n.cluster.Tokens() {
		all = append(all, t.Reveal())
	}
	return all
}
