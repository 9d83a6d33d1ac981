package archiving

import (
	"context"
	"encoding/json"
	"log/slog"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database"
	"github.com/lsnode/lsnode/internal/core/events"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/sys/clock"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream/pull"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// Node lists everything that this package needs from the node that it runs in.
type Node struct {
	Config    *config.Config // the node's own settings, without the inherited ones
	Cluster   Cluster
	Role      Role
	Databases Databases
	Settings  Settings
	TXLog     *txlog.Log
	Clock     *clock.Clock
	Events    *events.Log
	Metrics   *metrics.Metrics
	Logger    *slog.Logger
	Stores    Stores // nil except in tests

	ProcessID string // tells this process from a copy with the same node ID
	// ConfirmRotation lets a token rotation proceed once every destination has the new proof of ownership.
	ConfirmRotation func(context.Context, *state.Rotation) error
}

// Cluster is the part of [cluster.Cluster] that this package uses.
type Cluster interface {
	ID() string
	Self() string
	Address() string
	GossipIP() string
	Tokens() []secure.Token
	State() *state.State
	Changed() <-chan struct{}
	SoleVoter() bool
	Alive(node string) bool
	LivedThrough(at time.Time) bool

	Bootstrap(ctx context.Context, from cluster.Origin) error
	Join(ctx context.Context, peers []string) error
	Call(ctx context.Context, node, method string, in, out any) error
	CallAddress(ctx context.Context, address, method string, in, out any) error
	Propose(ctx context.Context, command state.Command) error
	SetArchive(ctx context.Context, database string, progress json.RawMessage) error
	GoBeyond(ctx context.Context, epoch uint64) error
	CheckRecovery(ctx context.Context)
}

// Role reports whether the node is primary, and how it reaches its peers.
type Role interface {
	Current() cluster.Role
	Session() *role.Session
	Opened() bool
	Serving(ctx context.Context) (*role.Session, error)
	LivePermanentPeers() []string
	PullDialer(node string) pull.Dialer
}

// Databases looks up the node's databases.
type Databases interface {
	All() []*database.Database
	Known(name string) *database.Database
	Explicit(name string) bool
	ArchivedName(name string) string
}

// Settings is the part of [settings.Exchange] that [Archives] uses.
type Settings interface {
	Archive() settings.Archive
	Members() []settings.Member
}

// Stores opens the store at a URL in place of the real object stores.
type Stores func(url string) (store.Store, error)
