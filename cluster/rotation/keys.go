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

	"github.com/lsnode/lsnode/cluster/consensus"
	"github.com/lsnode/lsnode/cluster/gossip"
	"github.com/lsnode/lsnode/cluster/internal/retry"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
)

// methodTokens is asked by anyone of anyone: whether it can change the token.
const methodTokens = "cluster.tokens"

const (
	// drainLook is how often it is looked whether connections that were made with the
	// old token are gone.
	drainLook = 50 * time.Millisecond
	// drainRaft is how long those of Raft are left for the requests on them.
	drainRaft = 500 * time.Millisecond
	// drainLimit bounds how long all others may last: as long as a call may take.
	drainLimit = time.Minute
)

// Config says where the tokens are and who else goes by them.
type Config struct {
	DataDir string
	Token   secure.Token // the one that this start was given; default: that in the data dir
	// The others are as those of package cluster's Config.
	Rekeyed     func(tokens []secure.Token)
	CloseIdle   func()
	Restartable []string
	Logger      *slog.Logger
}

// Keys are the tokens by which this node goes, and its part in changing the cluster's.
// Load comes first, then Run; the other methods may be called at any time after Load.
type Keys struct {
	member *member.Member
	config Config
	logger *slog.Logger
	keys   *secure.Keyring // set by Load
	held   secure.Held     // of Run, once that has begun
	given  bool            // see Given
}

// New returns the keys of a member.
func New(m *member.Member, config Config) *Keys {
	return &Keys{member: m, config: config, logger: config.Logger}
}

// Load takes the token from the configuration or the data dir or, if create
// says so, makes it, and what else of tokens the data dir holds.
func (k *Keys) Load(create bool) (_ *secure.Keyring, err error) {
	if k.held, err = secure.LoadHeld(k.config.DataDir); err != nil {
		return nil, err
	}
	use, err := k.loadToken(create)
	if err != nil {
		return nil, err
	}
	k.keys, err = secure.NewKeyring(k.member.Self(), use, k.held.Accept...)
	return k.keys, err
}

// Given tells whether the data dir has the token that this start was given, and had none
// of a cluster.
func (k *Keys) Given() bool { return k.given }

// Answer sets what this node answers those who would change the token.
func (k *Keys) Answer() { k.member.Know(methodTokens) }

// loadToken returns the token that this node uses, which is in the data dir on
// return.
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
			fmt.Errorf("%w: copy cluster.token from the data dir of a node that is a member, and name it with --token-file (%w)",
				member.ErrNoToken, err)
	case given.IsZero() || errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return own, err
	case own.Equal(given):
	case k.held.WasUsed(given):
		k.logger.Warn("THE TOKEN GIVEN IS A FORMER ONE: the cluster's token was changed, and this node goes by the new one, which is in its data dir; "+
			"put that where the old one was given (--token, --token-file or the configuration): an empty data dir could not join with the old one",
			"given", given, "used", own, "new_token", filepath.Join(dir, secure.TokenFile))
		return own, nil
	case slices.ContainsFunc(k.held.Accept, given.Equal):
		k.logger.Info("the token given is the one that the cluster's is being changed to: this node uses it when that is so far",
			"given", given, "used", own)
		return own, nil
	}
	if given.IsZero() {
		return own, nil
	}
	if k.member.Fresh() { // what an earlier attempt to join was given binds nobody
		k.given = true
		return given, secure.ReplaceToken(dir, given)
	}
	return given, secure.SaveToken(dir, given)
}

// Run does this node's part in each change of the cluster's token, until ctx ends.
func (k *Keys) Run(ctx context.Context) {
	var p retry.Pause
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
			k.logger.Error("change the cluster's token", "error", err)
		}
		p.Wait(ctx, changed)
	}
}

// followTokens brings this node to where the state is. A state that is older than
// what this node has done already, as Raft replays it after a start, is left alone.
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
	if use.IsZero() { // of a change that was before this node was there
		return nil
	}
	if err := k.takeTokens(use, accept, t.Serial); err != nil {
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
	return k.member.Ask(confirming, state.Command{ConfirmRotation: &state.ConfirmRotation{To: r.To, Phase: r.Phase,
		Node: k.member.Self()}})
}

// tokensFor returns the tokens that the state wants this node to use and to accept.
// None: it has none of those that the state names.
func (k *Keys) tokensFor(t *state.Tokens) (use secure.Token, accept []secure.Token, err error) {
	r := t.Rotation
	if r == nil {
		return k.known(t.KeyID), nil, nil
	}
	from, to := k.known(r.From), k.known(r.To)
	if to.IsZero() && !from.IsZero() {
		if to, err = from.OpenSuccessor(r.Sealed, succession(k.member.ID(), r.From, r.To)); err != nil {
			return use, nil, err
		}
		if to.KeyID() != r.To {
			return use, nil, fmt.Errorf("open sealed token: it is %v, and has to be %s", to, r.To)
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

// known returns the token of a key ID, or none.
func (k *Keys) known(keyID string) secure.Token {
	for _, t := range k.keys.Tokens() {
		if t.KeyID() == keyID {
			return t
		}
	}
	return secure.Token{}
}

// takeTokens uses and accepts these from now on, durable before anybody can rely on
// it.
func (k *Keys) takeTokens(use secure.Token, accept []secure.Token, serial uint64) error {
	old := k.keys.Tokens()
	wanted := append([]secure.Token{use}, accept...)
	same := slices.EqualFunc(old, wanted, secure.Token.Equal)
	if same && serial == k.held.Serial {
		return nil
	}
	held, err := k.held.Take(k.config.DataDir, old[0], use, accept, serial)
	if err != nil {
		return err
	}
	k.held = held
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
	k.logger.Info("tokens of the cluster", "used", use, "accepted_besides", accept)
	k.member.Notify()
	return nil
}

// drain replaces the connections that this node has made with the old token, without
// breaking off what is under way on them, and returns when they are gone, when the
// state is further, or when they have had long enough and were closed.
func (k *Keys) drain(ctx context.Context, serial uint64) {
	began := time.Now()
	tick := time.NewTicker(drainLook)
	defer tick.Stop()
	for {
		used := k.keys.KeyID()
		k.member.Client.Renew(outdatedFor(used))
		if k.config.CloseIdle != nil {
			k.config.CloseIdle()
		}
		if time.Since(began) > drainRaft { // by now only what waits for entries to come
			k.member.Mux.CloseOutdated(append(slices.Clone(k.config.Restartable), consensus.Protocol, gossip.Protocol)...)
		}
		left := k.member.Mux.Outdated()
		if len(left) == 0 || ctx.Err() != nil || k.member.State().Tokens.Serial != serial {
			return
		}
		if time.Since(began) > drainLimit {
			k.logger.Warn("connections made with the old token have lasted long enough and are closed", "connections", left)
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

// outdatedFor tells which connections were made with another token.
func outdatedFor(keyID string) func(net.Conn) bool {
	return func(conn net.Conn) bool {
		m, ok := conn.(*mux.Conn)
		return ok && m.KeyID() != keyID
	}
}

// succession binds a sealed token to its place.
func succession(cluster, from, to string) string {
	return "lsnode 1 succession of cluster " + cluster + " from " + from + " to " + to
}
