package rotation

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestRotateTokenSucceedsOnlyOnceTheOldTokenIsRetired(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t)
		for range 3 {
			if _, err := f.RotateToken(f.soon(), f.next, false); !errors.Is(err, context.DeadlineExceeded) {
				t.Fatalf("with the rotation at %+v: %v", f.member.State().Rotation(), err)
			}
			f.step()
		}
		testenv.Must(t, f.awaitRotation(f.soon(), f.next.KeyID()))
	})
}

func TestRotateTokenWaitsForItsOwnNode(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.begin()
		f.step()
		f.step()
		finished := *f.member.State()
		finished.Tokens = &state.Tokens{Serial: finished.Tokens.Serial + 1, KeyID: f.next.KeyID(), Left: []string{"a"}}
		f.restore(&finished)
		if err := f.awaitRotation(f.soon(), f.next.KeyID()); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("while this node accepts the old token: %v", err)
		}
	})
}

func TestRotateTokenRejectsATokenThatItWouldNotInstall(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.rotate()
		if _, err := f.RotateToken(f.soon(), f.next, false); !errors.Is(err, member.ErrInvalid) {
			t.Errorf("the current token: %v", err)
		}
		_, err := f.beginRotation(t.Context(), secure.NewToken())
		testenv.Must(t, err)
		if _, err := f.RotateToken(f.soon(), secure.NewToken(), false); !errors.Is(err, state.ErrRotating) {
			t.Errorf("a third token during a rotation: %v", err)
		}
	})
}

func TestCanceledRotationFailsAndDropsTheNewToken(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t)
		if err := f.CancelRotation(t.Context()); !errors.Is(err, member.ErrInvalid) {
			t.Errorf("cancel without a rotation: %v", err)
		}
		f.list("absent", "127.0.0.2:7400")
		result := make(chan error)
		go func() {
			_, err := f.RotateToken(f.soon(), f.next, false)
			result <- err
		}()
		time.Sleep(time.Second)
		f.step()
		testenv.Must(t, f.CancelRotation(t.Context()))
		if err := <-result; !errors.Is(err, member.ErrInvalid) {
			t.Errorf("the canceled rotation returned %v", err)
		}
		f.step()
		f.wantTokens(f.old)
	})
}

func TestOnlyUnresponsiveMembersAreLeftBehindOnRequest(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newFixture(t)
		f.list("running", startNode(t, "running", "cluster", f.old).member.Address())
		f.list("absent", "127.0.0.2:7400")
		for i, want := range [][]string{nil, {"absent"}} {
			_, err := f.RotateToken(f.soon(), f.next, i == 1)
			if left := f.member.State().Rotation().Left; err == nil || !slices.Equal(left, want) {
				t.Errorf("left behind %v, want %v; error %v", left, want, err)
			}
		}
	})
}
