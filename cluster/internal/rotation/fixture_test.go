package rotation

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

var discard = slog.New(slog.DiscardHandler)

// newKeys returns the Keys of a node that has not started. An empty cluster ID means that the node is new.
func newKeys(id, cluster string, config Config) *Keys {
	config.Logger = discard
	return New(member.New(member.Config{DataDir: config.DataDir, Name: id, Listen: "127.0.0.1:0", Timing: member.TimingLAN(),
		Logger: discard}, id, cluster), config)
}

// startNode starts a member with the given token, in virtual time.
func startNode(t *testing.T, id, cluster string, token secure.Token) *Keys {
	k := newKeys(id, cluster, Config{DataDir: virtualtest.TempDir(t), Token: token})
	keyring, err := k.Load(false)
	testenv.Must(t, err)
	ready := make(chan struct{})
	close(ready)
	testenv.Must(t, k.member.Start(virtualtest.Context(t), keyring, ready))
	t.Cleanup(func() { testenv.Must(t, k.member.Close()) })
	k.Answer()
	k.member.Serve()
	return k
}

// A fixture is the sole voter of a cluster that rotates its token from old to next. The test performs each step.
type fixture struct {
	*Keys
	t         *testing.T
	old, next secure.Token
}

func newFixture(t *testing.T) *fixture {
	f := &fixture{t: t, old: secure.NewToken(), next: secure.NewToken()}
	f.Keys = startNode(t, "a", "cluster", f.old)
	testenv.Must(t, errors.Join(f.member.Raft.Bootstrap(t.Context()), f.member.Raft.StandAlone()))
	_, err := f.member.Raft.Lead(t.Context())
	testenv.Must(t, err)
	f.list("a", f.member.Address())
	return f
}

// list adds a member to the replicated state.
func (f *fixture) list(id, address string) {
	f.apply(state.Command{PutNode: &state.Node{ID: id, Name: id, Address: address}})
}

func (f *fixture) apply(c state.Command) {
	f.t.Helper()
	_, err := f.member.Apply(f.t.Context(), c)
	testenv.Must(f.t, err)
}

// restore replaces the replicated state, as a replay of the Raft log or a recovery does.
func (f *fixture) restore(s *state.State) {
	snapshot, err := s.Encode()
	testenv.Must(f.t, err)
	testenv.Must(f.t, f.member.Machine.Restore(snapshot))
}

func (f *fixture) begin() {
	f.t.Helper()
	_, err := f.beginRotation(f.t.Context(), f.next)
	testenv.Must(f.t, err)
}

// step lets the archive and this node complete the current phase.
func (f *fixture) step() {
	f.t.Helper()
	if r := f.member.State().Rotation(); r != nil {
		testenv.Must(f.t, f.ConfirmArchive(f.t.Context(), r))
	}
	testenv.Must(f.t, f.followTokens(f.t.Context()))
}

func (f *fixture) rotate() {
	f.t.Helper()
	f.begin()
	for range 4 {
		f.step()
	}
}

// soon returns a context for an operation that may block.
func (f *fixture) soon() context.Context {
	ctx, cancel := context.WithTimeout(virtualtest.Context(f.t), 5*time.Second)
	f.t.Cleanup(cancel)
	return ctx
}

// wantTokens checks the token in use and the other accepted tokens, both now and after a restart with the old token
// still configured.
func (f *fixture) wantTokens(want ...secure.Token) {
	f.t.Helper()
	restarted, err := newKeys("a", "cluster", f.config).Load(false)
	testenv.Must(f.t, err)
	if !slices.EqualFunc(f.member.Tokens(), want, secure.Token.Equal) || !slices.EqualFunc(restarted.Tokens(), want, secure.Token.Equal) {
		f.t.Errorf("the node has %v, and %v after a restart; want %v", f.member.Tokens(), restarted.Tokens(), want)
	}
}

func storedToken(t *testing.T, dir string) secure.Token {
	t.Helper()
	token, err := secure.LoadToken(filepath.Join(dir, secure.TokenFile))
	testenv.Must(t, err)
	return token
}
