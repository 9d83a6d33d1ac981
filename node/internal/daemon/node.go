package daemon

import (
	"log/slog"
	"sync/atomic"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/core/archiving/voter"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/database/disk"
	"github.com/lsnode/lsnode/internal/core/database/stray"
	"github.com/lsnode/lsnode/internal/core/metrics"
	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/core/replication/initial"
	"github.com/lsnode/lsnode/internal/core/replication/role"
	"github.com/lsnode/lsnode/internal/core/replication/verify"
	"github.com/lsnode/lsnode/internal/core/settings"
	"github.com/lsnode/lsnode/internal/optional/app"
	"github.com/lsnode/lsnode/internal/optional/app/once"
	"github.com/lsnode/lsnode/internal/optional/cdc"
	"github.com/lsnode/lsnode/internal/optional/extension"
	"github.com/lsnode/lsnode/internal/optional/sql"
	"github.com/lsnode/lsnode/internal/sys/systemd"
	"github.com/lsnode/lsnode/node/internal/connectivity"
	"github.com/lsnode/lsnode/node/internal/handover"
	"github.com/lsnode/lsnode/node/internal/status"
)

// Node is a running lsnode instance. It implements [cluster.Data] and, through [httpBackend], [httpapi.Backend].
type Node struct {
	cfg        Config
	log        *slog.Logger
	cluster    *cluster.Cluster
	registry   *catalog.Registry
	databases  *catalog.Set
	strays     *stray.Tracker
	unserved   *extension.Unserved // nil with --extension
	disks      *disk.Disks
	metrics    *metrics.Metrics
	heartbeats *replication.Heartbeats
	confirmer  *replication.Syncer
	app        *app.Supervisor
	proxies    *app.Proxies
	deployer   *app.Deployer
	sql        *sql.Service
	http       *httpEndpoints
	shared     *dbfile.Shared

	pulls    *replication.PullService
	notifier systemd.Notifier

	handover handover.Coordinator
	// recoveredReplica means that Config.Nonvoter is left over from before a recovery; see [replication.SettleRecovered].
	recoveredReplica bool

	// archiveTasks has a channel for each past term whose requests to the archive may still be running. The role's
	// goroutine owns it until the node closes.
	archiveTasks []<-chan struct{}

	tasks    *once.Local // set when the node starts serving
	replayed atomic.Bool // Raft has applied the commands from before this node started

	stream   *replication.Link
	follower *replication.Follower
	roles    *role.Roles // the node's current role

	dirty     *status.DirtySet
	feeds     *cdc.Feeds
	overviews *status.Overviews
	names     *status.NameChecker
	links     *connectivity.Checker

	verifier *verify.Verifier
	settings *settings.Exchange
	archive  *archiving.Current
	others   *replication.Peers
	initial  *initial.Files
	vote     *voter.Archive // lets the archive act as the third voter of a two-host cluster

	hooks     hookQueue
	guard     guardMonitor
	readiness readiness
	commits   commitChecker
	paths     hostPaths
	upkeep    upkeep
	registrar registrar
}
