package recovery

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/cluster/leasing"
	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

var discard = slog.New(slog.DiscardHandler)

// stoppedMember returns the data directory of a stopped voter, whose cluster has a second member with the ID "other".
// The callback, if not nil, runs while the voter leads.
func stoppedMember(t *testing.T, lead func(*member.Member)) (dir string) {
	dir, ctx := virtualtest.TempDir(t), virtualtest.Context(t)
	id, err := identity.Load(dir)
	testenv.Must(t, err)
	testenv.Must(t, id.SetCluster(identity.NewID()))
	token, _, err := secure.LoadOrCreateToken(dir)
	testenv.Must(t, err)
	keys, err := secure.NewKeyring(id.Node(), token)
	testenv.Must(t, err)
	m := member.New(member.Config{DataDir: dir, Name: "n1", Listen: "127.0.0.1:7400", Timing: member.TimingLAN(), Logger: discard},
		id.Node(), id.Cluster())
	ready := make(chan struct{})
	close(ready)
	testenv.Must(t, m.Start(ctx, keys, ready))
	defer func() { testenv.Must(t, m.Close()) }()
	testenv.Must(t, errors.Join(m.Raft.Bootstrap(ctx), m.Raft.StandAlone()))
	_, err = m.Raft.Lead(ctx)
	testenv.Must(t, err)
	apply(t, m, state.Command{PutNode: &state.Node{ID: id.Node(), Name: "n1", Address: m.Address()}})
	apply(t, m, state.Command{PutNode: &state.Node{ID: "other", Name: "n2", Address: "127.0.0.2:7400"}})
	if lead != nil {
		lead(m)
	}
	testenv.Must(t, m.Raft.AddVoter(ctx, "other", "127.0.0.2:7400", 0)) // A sole voter commits this change alone.
	return dir
}

func apply(t *testing.T, m *member.Member, c state.Command) {
	t.Helper()
	_, err := m.Apply(t.Context(), c)
	testenv.Must(t, err)
}

// with opens the data directory for the duration of the callback.
func with(t *testing.T, dir string, do func(*Recovery)) {
	t.Helper()
	r, err := Open(virtualtest.Context(t), dir, discard)
	testenv.Must(t, err)
	defer func() { testenv.Must(t, r.Close()) }()
	do(r)
}

func TestRecoveredNodeIsTheOnlyMember(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := stoppedMember(t, nil)
		with(t, dir, func(*Recovery) {})
		with(t, dir, func(r *Recovery) {
			if len(r.Voters()) != 2 || r.State().Recovered != 0 {
				t.Fatalf("opening has changed the state: voters %v, %+v", r.Voters(), r.State())
			}
			testenv.Must(t, r.GoOnAlone(0))
		})
		with(t, dir, func(r *Recovery) {
			s := r.State()
			if _, dropped := s.Dropped["other"]; !dropped || len(s.Nodes) != 1 || !slices.Equal(r.Voters(), []string{r.Self()}) {
				t.Errorf("voters %v, members %v, dropped %v", r.Voters(), s.Nodes, s.Dropped)
			}
			if s.Recovered != s.Epoch || s.RecoveredAt.IsZero() {
				t.Errorf("in epoch %d, the recovery is recorded with epoch %d and time %v", s.Epoch, s.Recovered, s.RecoveredAt)
			}
		})
	})
}

// An epoch that is used twice would give two timelines the same positions.
func TestRecoveryStartsAboveEveryKnownEpoch(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		const step = 10_000_000 // more than a recovery adds
		dir := stoppedMember(t, func(m *member.Member) { apply(t, m, state.Command{RaiseEpoch: &state.RaiseEpoch{Floor: step}}) })
		wantAbove := func(source string, known, floor uint64) {
			t.Helper()
			time.Sleep(time.Second) // Raft names its snapshots by the time.
			with(t, dir, func(r *Recovery) { testenv.Must(t, r.GoOnAlone(floor)) })
			with(t, dir, func(r *Recovery) {
				if epoch := r.State().Epoch; epoch <= known || r.Promised() < epoch {
					t.Errorf("%s has epoch %d; the node continues in %d and reports a promise of %d", source, known, epoch, r.Promised())
				}
			})
		}
		wantAbove("the replicated state", step, 0)
		wantAbove("the caller", 2*step, 2*step)

		voter, err := leasing.OpenVoter(dir, member.TimingLAN().Timing)
		testenv.Must(t, err)
		testenv.Must(t, voter.Ask(t.Context(), 3*step, 0, true))
		wantAbove("the node's last vote", 3*step, 0)

		testenv.Must(t, SaveMissed(dir, state.Recovery{Epoch: 4 * step}))
		wantAbove("a recovery on another host", 4*step, 0)
	})
}

func TestOpenRejectsANodeThatCannotContinueAlone(t *testing.T) {
	changeIdentity := func(change func(*identity.Identity) error) func(*testing.T, string) {
		return func(t *testing.T, dir string) {
			id, err := identity.Load(dir)
			testenv.Must(t, err)
			testenv.Must(t, change(id))
		}
	}
	for want, prepare := range map[string]func(t *testing.T, dir string){
		"not an lsnode data directory": func(t *testing.T, dir string) { testenv.Must(t, os.Remove(filepath.Join(dir, "identity.json"))) },
		"must be stopped first": func(t *testing.T, dir string) {
			lock, err := identity.Acquire(dir, "lsnode n1")
			testenv.Must(t, err)
			t.Cleanup(func() { testenv.Must(t, lock.Release()) })
		},
		"is a witness":                   changeIdentity(func(id *identity.Identity) error { return id.SetWitness(true) }),
		"not a member of a cluster":      changeIdentity((*identity.Identity).ClearCluster),
		"not received the cluster state": changeIdentity((*identity.Identity).Renew),
		"promise.json": func(t *testing.T, dir string) {
			testenv.Must(t, os.WriteFile(filepath.Join(dir, "promise.json"), []byte("{"), 0o600))
		},
	} {
		virtualtest.RunSub(t, want, func(t *testing.T) {
			dir := stoppedMember(t, nil)
			prepare(t, dir)
			for range 2 { // The first attempt must not keep the directory locked.
				if _, err := Open(virtualtest.Context(t), dir, discard); err == nil || !strings.Contains(err.Error(), want) {
					t.Fatalf("got error %v", err)
				}
			}
		})
	}
}

// A recovery replaces the Raft log with a snapshot, which would omit the entries that this version cannot read.
func TestOpenRejectsTheLogOfANewerVersion(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := stoppedMember(t, func(m *member.Member) {
			_, err := m.Raft.Apply(t.Context(), []byte(`{"v":99}`))
			testenv.Must(t, err)
		})
		if _, err := Open(virtualtest.Context(t), dir, discard); !errors.Is(err, member.ErrUpgrade) {
			t.Errorf("got error %v", err)
		}
	})
}

func TestUnreadableMissedRecoveryStopsARecovery(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		dir := stoppedMember(t, nil)
		testenv.Must(t, os.WriteFile(filepath.Join(dir, missedFile), []byte("{"), 0o600))
		with(t, dir, func(r *Recovery) {
			if err := r.GoOnAlone(0); err == nil {
				t.Error("the node was recovered without knowing the other recovery's epoch")
			}
		})
	})
}

func TestMissedRecoveryIsReplacedAndCleared(t *testing.T) {
	dir := t.TempDir()
	for _, epoch := range []uint64{0, 5, 9, 0} {
		testenv.Must(t, SaveMissed(dir, state.Recovery{Epoch: epoch}))
		if got, err := LoadMissed(dir); err != nil || got.Epoch != epoch {
			t.Errorf("saved epoch %d, loaded %d: %v", epoch, got.Epoch, err)
		}
	}
}
