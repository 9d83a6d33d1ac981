package rotation

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestConfiguredTokenReplacesTheStoredOneOnlyIfSafe(t *testing.T) {
	stored, given := secure.NewToken(), secure.NewToken()
	for name, c := range map[string]struct {
		cluster string
		prefer  bool
		held    secure.Held
		want    secure.Token
		err     error
	}{
		"a member":                   {cluster: "c", want: stored, err: fs.ErrExist},
		"a new node":                 {want: given},
		"an ephemeral replica":       {cluster: "c", prefer: true, want: given},
		"a token that was retired":   {cluster: "c", prefer: true, held: secure.Held{Former: []string{given.KeyID()}}, want: stored},
		"a token that is not in use": {cluster: "c", prefer: true, held: secure.Held{Accept: []secure.Token{given}}, want: stored},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			testenv.Must(t, errors.Join(secure.SaveToken(dir, stored), c.held.Save(dir)))
			k := newKeys("a", c.cluster, Config{DataDir: dir, Token: given, PreferToken: c.prefer})
			keyring, err := k.Load(false)
			if !errors.Is(err, c.err) || err == nil && !keyring.Tokens()[0].Equal(c.want) || !storedToken(t, dir).Equal(c.want) {
				t.Errorf("error %v and stored token %v, want %v and %v", err, storedToken(t, dir), c.err, c.want)
			}
			if k.Given() != (c.cluster == "") { // The caller deletes a given token that the cluster rejects.
				t.Errorf("the token counts as given: %t", k.Given())
			}
		})
	}
}

func TestMissingTokenIsNotGeneratedForAMember(t *testing.T) {
	if _, err := newKeys("a", "c", Config{DataDir: t.TempDir()}).Load(false); !errors.Is(err, member.ErrNoToken) {
		t.Errorf("got error %v", err)
	}
}

func TestDamagedTokenFilesAreNotIgnored(t *testing.T) {
	for _, file := range []string{secure.TokenFile, secure.HeldFile} {
		dir := t.TempDir()
		testenv.Must(t, os.WriteFile(filepath.Join(dir, file), []byte("{"), 0o600))
		if _, err := newKeys("a", "c", Config{DataDir: dir, Token: secure.NewToken(), PreferToken: true}).Load(false); err == nil {
			t.Errorf("the node has started with a damaged %s", file)
		}
	}
}

// Members are at most one phase apart, so each phase must accept the token that its neighbors use.
func TestEachPhaseSurvivesARestart(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.begin()
		for _, want := range [][]secure.Token{{f.old, f.next}, {f.next, f.old}, {f.next}, {f.next}} {
			f.step()
			f.wantTokens(want...)
		}
		if r := f.member.State().Rotation(); r != nil {
			t.Errorf("the rotation is still in phase %s", r.Phase)
		}
	})
}

func TestPhaseIsNotConfirmedBeforeItIsStored(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.begin()
		testenv.Must(t, os.MkdirAll(filepath.Join(f.config.DataDir, secure.HeldFile, "obstacle"), 0o700))
		err := f.followTokens(t.Context())
		if r := f.member.State().Rotation(); err == nil || r.Phase != state.RotationAccept || len(f.member.Tokens()) != 1 {
			t.Errorf("error %v; phase %s; tokens %v", err, r.Phase, f.member.Tokens())
		}
	})
}

func TestReplayedPhaseDoesNotBringBackTheOldToken(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.begin()
		accepting := f.member.State()
		f.step()
		f.step()
		f.restore(accepting)
		testenv.Must(t, f.followTokens(t.Context()))
		f.wantTokens(f.next, f.old)
	})
}

func TestSealedTokenMustMatchItsRotation(t *testing.T) {
	for name, c := range map[string]struct {
		cluster    string
		otherToken bool
	}{
		"it is sealed for another cluster": {cluster: "another"},
		"it has another key ID":            {cluster: "cluster", otherToken: true},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			f := newFixture(t)
			token := f.next
			if c.otherToken {
				token = secure.NewToken()
			}
			sealed, err := f.old.SealSuccessor(token, sealContext(c.cluster, f.old.KeyID(), f.next.KeyID()))
			testenv.Must(t, err)
			f.apply(state.Command{BeginRotation: &state.BeginRotation{From: f.old.KeyID(), To: f.next.KeyID(), Sealed: sealed}})
			if err := f.followTokens(t.Context()); err == nil {
				t.Error("the node has confirmed the phase")
			}
			f.wantTokens(f.old)
		})
	}
}

func TestRotationOfUnknownTokensChangesNothing(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.apply(state.Command{BeginRotation: &state.BeginRotation{From: "earlier", To: "later", Sealed: []byte("sealed")}})
		testenv.Must(t, f.followTokens(t.Context()))
		f.wantTokens(f.old)
	})
}

func TestRetiredTokenLosesItsConnectionsBeforeTheConfirmation(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.member.Mux.Handle("idle", func(conn *mux.Conn) {
			_, _ = io.Copy(io.Discard, conn) // ends when the connection is closed
		})
		f.begin()
		f.step()
		f.step()
		conn, err := startNode(t, "b", "cluster", f.old).member.Mux.Dial(f.soon(), f.member.Address(), "idle")
		testenv.Must(t, err)
		defer conn.Close()
		isOpen := func() bool {
			testenv.Must(t, conn.SetReadDeadline(time.Now().Add(time.Second)))
			_, err := conn.Read(make([]byte, 1))
			return errors.Is(err, os.ErrDeadlineExceeded)
		}
		if !isOpen() {
			t.Fatal("the old token is rejected before its retirement")
		}
		if f.step(); isOpen() {
			t.Error("a connection with the old token is still open")
		}
	})
}

// Without the notice, the hosts that a recovery dropped would elect a second primary.
func TestRetiredTokenStillLearnsOfARecovery(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.list("b", "127.0.0.2:7400")
		recovered, err := f.member.State().Recover("a", 0)
		testenv.Must(t, err)
		f.restore(recovered)
		f.rotate()
		f.wantTokens(f.next)

		for cluster, want := range map[string]uint64{"cluster": recovered.Recovered, "another": 0} {
			if got := startNode(t, "b", cluster, f.old).NoticedRecovery(f.soon(), f.member.Address()); got.Epoch != want {
				t.Errorf("a node of %q learns of a recovery in epoch %d, want %d", cluster, got.Epoch, want)
			}
		}

		restarted := newKeys("a", "cluster", f.config)
		keyring, err := restarted.Load(false)
		testenv.Must(t, err)
		port, err := mux.Listen(virtualtest.Context(t), mux.Config{Listen: "127.0.0.1:0", Keyring: keyring, Logger: discard})
		testenv.Must(t, err)
		defer port.Close()
		if _, err := secure.ReadNotice(f.soon(), port.Addr().String(), f.old); err != nil {
			t.Errorf("read the notice after a restart: %v", err)
		}
	})
}
