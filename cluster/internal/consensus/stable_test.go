package consensus

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

var errFull = errors.New("no space left on device")

// fullDisk is a stable store whose next few writes fail.
type fullDisk struct {
	*raft.InmemStore
	refusals atomic.Int32 // number of writes that will still fail
}

func (d *fullDisk) SetUint64(key []byte, value uint64) error {
	if d.refusals.Add(-1) >= 0 {
		return errFull
	}
	return d.InmemStore.SetUint64(key, value)
}

func TestWritesAreRepeated(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := &fullDisk{InmemStore: raft.NewInmemStore()}
		closed := make(chan struct{})
		stable := &retryingStableStore{StableStore: disk, logger: slog.New(slog.DiscardHandler), closed: closed}
		disk.refusals.Store(2)
		if err := stable.SetUint64([]byte(keyTerm), 7); err != nil {
			t.Error(err)
		}
		if got, err := stable.GetUint64([]byte(keyTerm)); got != 7 || err != nil {
			t.Errorf("term is %d, %v", got, err)
		}
		disk.refusals.Store(1 << 30)
		close(closed)
		if err := stable.SetUint64([]byte("LastVoteTerm"), 8); !errors.Is(err, errFull) {
			t.Errorf("vote: %v", err)
		}
		if err := stable.SetUint64([]byte(keyTerm), 8); err != nil {
			t.Errorf("term: %v", err)
		}
	})
}

// openSingle opens a node without peers in dir.
func openSingle(t *testing.T, dir string) (context.Context, *Consensus) {
	t.Helper()
	ctx, cancel := context.WithTimeout(virtualtest.Context(t), 60*time.Second)
	t.Cleanup(cancel)
	credentials, err := secure.NewCredentials(secure.NewToken(), "a")
	if err != nil {
		t.Fatal(err)
	}
	m, err := mux.Listen(ctx, mux.Config{Listen: "127.0.0.1:0", Credentials: credentials})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = m.Close() })
	c, err := Open(Config{Dir: dir, Mux: m, Machine: &concatMachine{}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return ctx, c
}

// A crash during bootstrap can leave a Raft term on disk but no log entry. Such a node must be able to
// bootstrap again. A node that has voted, however, has been in a cluster, and HasState must say so.
func TestKilledWhileBootstrapping(t *testing.T) { virtualtest.Run(t, testKilledWhileBootstrapping) }

func testKilledWhileBootstrapping(t *testing.T) {
	for _, voted := range []bool{false, true} {
		dir := virtualtest.TempDir(t)
		b, store := openBoth(t, dir)
		if err := b.SetUint64([]byte(keyTerm), 1); err != nil {
			t.Fatal(err)
		}
		if voted {
			vote(t, b, 2, "b")
		}
		if err := store.Close(); err != nil {
			t.Fatal(err)
		}
		ctx, c := openSingle(t, dir)
		if c.HasState() != voted {
			t.Errorf("with a vote %t: it has a state: %t", voted, c.HasState())
		}
		if voted {
			continue
		}
		if err := c.Bootstrap(ctx); err != nil {
			t.Fatal(err)
		}
		if err := c.StandAlone(); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Lead(ctx); err != nil {
			t.Error(err)
		}
	}
}

// The Raft library does not export the keys under which it stores its term and vote, so this package duplicates
// them. TestTermIsRaftsName checks that they match, by running an election and reading back the stored values.
func TestTermIsRaftsName(t *testing.T) {
	ctx, c := openSingle(t, virtualtest.TempDir(t))
	if err := c.Bootstrap(ctx); err != nil {
		t.Fatal(err)
	}
	if err := c.StandAlone(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Lead(ctx); err != nil {
		t.Fatal(err)
	}
	kept, err := openBallots(c.config.Dir, c.store)
	if err != nil {
		t.Fatal(err)
	}
	if now := kept.current; now.Term != c.Status().Term || now.VoteTerm != now.Term || len(now.Candidate) == 0 {
		t.Errorf("on disk is %+v; the term is %d", now, c.Status().Term)
	}
}
