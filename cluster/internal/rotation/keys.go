package rotation

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"path/filepath"
	"slices"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/internal/gossip"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// methodTokens names a no-op RPC method, which shows that a member responds.
const methodTokens = "cluster.tokens"

const (
	// drainPollInterval is how often to check for connections that still use the old token.
	drainPollInterval = 50 * time.Millisecond
	// drainGrace is how long a token rotation waits before it closes the old-token connections of clients that
	// reconnect automatically, such as Raft and gossip. Other connections get the longer drainLimit.
	drainGrace = 500 * time.Millisecond
	// drainLimit is how long a token rotation waits for this node's connections to stop using the old token.
	// The remaining ones are then closed. It matches the longest RPC timeout.
	drainLimit = time.Minute
)

// Config holds the token sources and the callbacks of a [Keys].
type Config struct {
	DataDir string
	Token   secure.Token // the configured token; defaults to the one in the data directory
	// PreferToken makes Token replace a different token in the data directory, unless this node has used Token
	// before. An ephemeral replica that missed a rotation thus needs no repair by hand.
	PreferToken bool
	// The next three fields support token rotation:
	//   - Rekeyed, if set, is called when this node switches tokens or changes which tokens it accepts.
	//   - CloseIdle, if set, closes idle connections so that they are reopened with the new token.
	//   - Restartable lists the protocols whose connections a rotation may close even while they are in use.
	Rekeyed     func(tokens []secure.Token)
	CloseIdle   func()
	Restartable []string
	Logger      *slog.Logger
}

// Keys manages this node's copy of the cluster token, the shared secret with which nodes authenticate each
// other. When the cluster replaces its token, Keys switches this node to the new one. Call Load first, then
// Run. The other methods may be called at any time after Load.
type Keys struct {
	member *member.Member
	config Config
	logger *slog.Logger
	keys   *secure.Keyring // set by Load
	// The held field caches the node's saved progress in a token rotation: the last step that the node applied,
	// and the tokens that peers may authenticate with. After Load, only Run's goroutine uses it.
	held secure.Held
	// This field is true if the node is new and Load saved the user-supplied cluster token in its data
	// directory for later starts. That token might be wrong, so it should be deleted if the cluster rejects it.
	given bool
}

// New returns a member's Keys.
func New(m *member.Member, config Config) *Keys {
	return &Keys{member: m, config: config, logger: config.Logger}
}

// Load returns a keyring with the token from the configuration or the data directory, and any further
// accepted tokens from the data directory. If there is no token and create is true, it generates one.
func (k *Keys) Load(create bool) (_ *secure.Keyring, err error) {
	if k.held, err = secure.LoadHeld(k.config.DataDir); err != nil {
		return nil, err
	}
	use, err := k.loadToken(create)
	if err != nil {
		return nil, err
	}
	k.keys, err = secure.NewKeyring(k.member.Self(), use, k.held.Accept...)
	if err == nil {
		k.keys.SetNotices(k.held.Notices)
	}
	return k.keys, err
}

// The Given method reports whether Load copied the configured token into a new node's data directory. That
// token might be wrong. If the cluster rejects it, the caller should delete the copy.
func (k *Keys) Given() bool { return k.given }

// Answer registers the handler of methodTokens.
func (k *Keys) Answer() {
	k.member.Server.Handle(methodTokens, func(context.Context, string, []byte) (any, error) { return member.Empty{}, nil })
}

// loadToken returns the token that this node uses, and ensures that it is stored in the data directory.
func (k *Keys) loadToken(create bool) (secure.Token, error) {
	given, dir := k.config.Token, k.config.DataDir
	if given.IsZero() && create {
		t, _, err := secure.LoadOrCreateToken(dir)
		return t, err
	}
	own, err := secure.LoadToken(filepath.Join(dir, secure.TokenFile))
	switch {
	case given.IsZero() && err != nil:
		return own,
			fmt.Errorf("%w; copy cluster.token from the data directory of a member and pass it with --token-file (%w)",
				member.ErrNoToken, err)
	case given.IsZero() || errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return own, err
	case own.Equal(given):
	case k.held.WasUsed(given):
		k.logger.Warn("THE CONFIGURED TOKEN IS OUTDATED: the cluster token was rotated, "+
			"and this node uses the new token from its data directory; "+
			"update --token, --token-file or the configuration file, "+
			"because a node with an empty data directory cannot join with the old token",
			"given", given, "used", own, "new_token", filepath.Join(dir, secure.TokenFile))
		return own, nil
	case slices.ContainsFunc(k.held.Accept, given.Equal):
		k.logger.Info("the configured token is the new token of a rotation in progress; "+
			"this node switches to it when the rotation reaches that phase",
			"given", given, "used", own)
		return own, nil
	}
	if given.IsZero() {
		return own, nil
	}
	if k.member.Fresh() { // replace any token left by an earlier attempt to join
		k.given = true
		return given, secure.ReplaceToken(dir, given)
	}
	if k.config.PreferToken && !own.Equal(given) {
		return given, secure.ReplaceToken(dir, given)
	}
	return given, secure.SaveToken(dir, given)
}

// Run performs this node's part of every token rotation, until ctx is done.
func (k *Keys) Run(ctx context.Context) {
	p := backoff.Backoff{Max: time.Second}
	for ctx.Err() == nil {
		changed := k.member.Changed()
		err := k.followTokens(ctx)
		if err == nil {
			p.Reset()
			select {
			case <-changed:
			case <-ctx.Done():
			}
			continue
		}
		if ctx.Err() == nil && !member.Retryable(err) {
			k.logger.Error("cannot rotate the cluster token", "error", err)
		}
		p.WaitOr(ctx, changed)
	}
}

// followTokens switches this node to the tokens that the replicated state specifies. During a token rotation,
// it then tells the cluster that this node has completed the current phase.
//
// After a restart, Raft replays old states. followTokens ignores those, so that the node does not go back to an
// earlier token.
func (k *Keys) followTokens(ctx context.Context) error {
	s := k.member.State()
	t := s.Tokens
	if _, member := s.Nodes[k.member.Self()]; t == nil || !member || t.Serial < k.held.Serial {
		return nil
	}
	use, accept, err := k.tokensFor(t)
	if err != nil {
		return err
	}
	// This node does not have the required token, so there is nothing to switch to. That happens when Raft
	// replays a token rotation from before this node joined.
	if use.IsZero() {
		return nil
	}
	if err := k.applyTokens(use, accept, t.Serial); err != nil {
		return err
	}
	r := t.Rotation
	if r == nil || slices.Contains(r.Confirmed, k.member.Self()) {
		k.member.Mux.CloseUnaccepted()
		return nil
	}
	switch r.Phase {
	case state.RotationUse:
		k.drain(ctx, t.Serial)
	case state.RotationRetire:
		k.member.Mux.CloseUnaccepted()
	}
	confirming, cancel := context.WithTimeout(ctx, k.member.Patience())
	defer cancel()
	return k.member.Propose(confirming, state.Command{ConfirmRotation: &state.ConfirmRotation{To: r.To, Phase: r.Phase,
		Node: k.member.Self()}})
}

// tokensFor returns the token that this node should use, and any others that it should accept from peers.
//
// The Raft state identifies tokens by key ID. The first result is zero if this node has no token with a
// matching ID.
func (k *Keys) tokensFor(t *state.Tokens) (use secure.Token, accept []secure.Token, err error) {
	r := t.Rotation
	if r == nil {
		return k.known(t.KeyID), nil, nil
	}
	from, to := k.known(r.From), k.known(r.To)
	if to.IsZero() && !from.IsZero() {
		if to, err = from.OpenSuccessor(r.Sealed, sealContext(k.member.ID(), r.From, r.To)); err != nil {
			return use, nil, err
		}
		if to.KeyID() != r.To {
			return use, nil, fmt.Errorf("open sealed token: got %v, expected %s", to, r.To)
		}
	}
	switch {
	case r.Phase == state.RotationRetire || from.IsZero():
		return to, nil, nil
	case r.Phase == state.RotationUse:
		return to, []secure.Token{from}, nil
	}
	return from, []secure.Token{to}, nil
}

// known returns this node's token with the given key ID, or the zero token.
func (k *Keys) known(keyID string) secure.Token {
	for _, t := range k.keys.Tokens() {
		if t.KeyID() == keyID {
			return t
		}
	}
	return secure.Token{}
}

// applyTokens changes which token this node authenticates with, and which other tokens it accepts from peers.
// The change is saved to disk before it takes effect.
func (k *Keys) applyTokens(use secure.Token, accept []secure.Token, serial uint64) (err error) {
	old := k.keys.Tokens()
	wanted := append([]secure.Token{use}, accept...)
	same := slices.EqualFunc(old, wanted, secure.Token.Equal)
	if same && serial == k.held.Serial {
		return nil
	}
	held := k.held
	retired := slices.DeleteFunc(slices.Clone(old), func(t secure.Token) bool { return slices.ContainsFunc(wanted, t.Equal) })
	if held.Notices, err = k.noticesFor(retired); err != nil {
		return err
	}
	if held, err = held.Take(k.config.DataDir, old[0], use, accept, serial); err != nil {
		return err
	}
	k.held = held
	k.keys.SetNotices(held.Notices)
	if same {
		return nil
	}
	if err := k.keys.Set(use, accept...); err != nil {
		return err
	}
	if err := k.member.Rekey(use, accept); err != nil {
		return err
	}
	if k.config.Rekeyed != nil {
		k.config.Rekeyed(wanted)
	}
	k.logger.Info("cluster tokens", "used", use, "accepted_besides", accept)
	k.member.Notify()
	return nil
}

// drain replaces the connections that this node opened with the old token, letting requests in progress finish.
// It returns when no such connection is left, the token rotation advances to another step, or ctx is done.
// After drainLimit it closes the remaining connections and returns.
func (k *Keys) drain(ctx context.Context, serial uint64) {
	began := time.Now()
	tick := time.NewTicker(drainPollInterval)
	defer tick.Stop()
	for {
		used := k.keys.KeyID()
		k.member.Client.Renew(outdatedFor(used))
		if k.config.CloseIdle != nil {
			k.config.CloseIdle()
		}
		// After drainGrace, close the old-token connections whose clients reconnect automatically: Raft, gossip
		// and the protocols listed in Config.Restartable.
		if time.Since(began) > drainGrace {
			k.member.Mux.CloseOutdated(append(slices.Clone(k.config.Restartable), consensus.Protocol, gossip.Protocol)...)
		}
		left := k.member.Mux.Outdated()
		if len(left) == 0 || ctx.Err() != nil || k.member.State().Tokens.Serial != serial {
			return
		}
		if time.Since(began) > drainLimit {
			k.logger.Warn("closing connections that still use the old token after the grace period", "connections", left)
			for protocol := range left {
				k.member.Mux.CloseOutdated(protocol)
			}
			return
		}
		select {
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// outdatedFor returns a predicate that matches connections opened with a token other than keyID.
func outdatedFor(keyID string) func(net.Conn) bool {
	return func(conn net.Conn) bool {
		m, ok := conn.(*mux.Conn)
		return ok && m.KeyID() != keyID
	}
}

// sealContext returns the string that is authenticated when the new token is encrypted with the old one. It
// makes the ciphertext valid for only one cluster and one pair of key IDs.
func sealContext(cluster, from, to string) string {
	return "lsnode 1 succession of cluster " + cluster + " from " + from + " to " + to
}
