package handover

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/optional/app"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// world stands in for the cluster of a primary without databases. A method that it lacks panics.
type world struct {
	Cluster
	Databases
	Strays
	Peers
	voters             int
	adopting           []string
	syncErr, agreement error // the successor's responses
}

func (w *world) Timing() (t cluster.Timing)                           { t.Lease = time.Second; return t }
func (w *world) Voters() []string                                     { return make([]string, w.voters) }
func (w *world) Call(context.Context, string, string, any, any) error { return w.agreement }
func (w *world) SyncWith(context.Context, string) error               { return w.syncErr }
func (w *world) All() []*database.Database                            { return nil }
func (w *world) Await(context.Context, func() bool) bool              { return true }
func (w *world) Adopting(context.Context, ...string) []string         { return w.adopting }

// lead returns a coordinator and its node's term, which end ends.
func (w *world) lead(t *testing.T) (h *Coordinator, term *role.Session, end func()) {
	ctx, end := context.WithCancel(t.Context())
	h = &Coordinator{Node: Node{Config: new(config.Config), Logger: slog.New(slog.DiscardHandler), Cluster: w, Databases: w,
		Strays: w, Peers: w, Proxies: new(app.Proxies), DrainSQL: func(context.Context) {}}}
	return h, &role.Session{Ctx: ctx, Session: &database.Session{Epoch: 1}}, end
}

func TestTransferSucceedsOnlyIfTheSuccessorHasEverything(t *testing.T) {
	failure, signup := errors.New("no response"), []string{"shop"}
	for name, c := range map[string]struct {
		world               world
		stopping, ended     bool
		transferred, quorum bool
	}{
		"three voters":               {world: world{voters: 3}, transferred: true, quorum: true},
		"two of four are no quorum":  {world: world{voters: 4}, transferred: true},
		"the successor lags":         {world: world{voters: 3, syncErr: failure}},
		"the successor declines":     {world: world{voters: 3, agreement: failure}},
		"the term ends meanwhile":    {world: world{voters: 3}, ended: true},
		"a tenant is new":            {world: world{voters: 3, adopting: signup}},
		"a stop strands that tenant": {world: world{voters: 3, adopting: signup}, stopping: true, transferred: true, quorum: true},
	} {
		h, term, end := c.world.lead(t)
		if c.stopping {
			h.notice.signal()
		}
		if c.ended {
			end()
		}
		testenv.Must(t, term.Phase.BeginSwitchover())
		err := h.transferDatabases(t.Context(), term, "n2", time.Second)
		if (err == nil) != c.transferred || h.Transferred(term) != c.transferred || h.HandedOver.Load() != c.quorum {
			t.Errorf("%s: error %v, transferred %t, on a quorum %t", name, err, h.Transferred(term), h.HandedOver.Load())
		}
		if partner, ok := h.QuorumPartner(1); ok != c.quorum {
			t.Errorf("%s: QuorumPartner(1) = %q, %t, want %t", name, partner, ok, c.quorum)
		}
		if _, ok := h.QuorumPartner(2); ok {
			t.Errorf("%s: the transfer vouches for another epoch", name)
		}
	}
}

// A stopping voter must ask the successor instead, because this node can no longer block any writer.
func TestPrimaryThatHasHandedOverHoldsNoWriters(t *testing.T) {
	h, fenced, _ := new(world).lead(t)
	testenv.Must(t, errors.Join(fenced.Phase.BeginSwitchover(), h.transferDatabases(t.Context(), fenced, "n2", time.Second)))
	_, ended, end := new(world).lead(t)
	end()
	for when, term := range map[string]*role.Session{"after the fence": fenced, "after the term": ended} {
		if err := h.holdWriters(t.Context(), term); !errors.Is(err, cluster.ErrNoPrimary) {
			t.Errorf("%s: got error %v, want %v", when, err, cluster.ErrNoPrimary)
		}
	}
}

// A term can end between a stopping primary's check of its lease and the blocking of its writers.
func TestStopLeavesFencingToATermThatHasJustEnded(t *testing.T) {
	h, term, end := new(world).lead(t)
	term.Valid = func() bool { end(); return true }
	testenv.Must(t, (&departure{h: h, term: term, began: time.Now()}).fenceWithoutHandover(t.Context()))
}
