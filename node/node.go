package node

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/internal/app"
	"github.com/lsnode/lsnode/node/internal/app/hook"
	"github.com/lsnode/lsnode/node/internal/archiving"
	"github.com/lsnode/lsnode/node/internal/archiving/voter"
	"github.com/lsnode/lsnode/node/internal/cdc"
	"github.com/lsnode/lsnode/node/internal/database/catalog"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/database/disk"
	"github.com/lsnode/lsnode/node/internal/metrics"
	"github.com/lsnode/lsnode/node/internal/replication"
	"github.com/lsnode/lsnode/node/internal/replication/initial"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/node/internal/replication/verify"
	"github.com/lsnode/lsnode/node/internal/status"
	"github.com/lsnode/lsnode/node/sql"
)

// Node is one node's life. It implements [cluster.Data] and [api.Backend].
type Node struct {
	cfg        Config
	log        *slog.Logger
	cluster    *cluster.Cluster
	registry   *catalog.Registry
	databases  *catalog.Set
	disks      *disk.Disks
	metrics    *metrics.Metrics
	heartbeats *replication.Heartbeats
	confirmer  *replication.Syncer
	guardErr   error // why this node can't have a guard
	app        *app.Supervisor
	hooks      *hook.Runner // nil: none are configured
	proxies    *app.Proxies
	sql        *sql.Service
	http       *httpEndpoints
	shared     *dbfile.Shared

	stopping      atomic.Pointer[time.Time] // since when; nil: it is not
	promoteFailed chan struct{}             // holds a token when the command for a promotion has failed

	stream    *replication.Link
	following *replication.Follower
	roles     *role.Roles // what this node is at the moment
	handed    atomic.Bool // this node has handed over since it was primary last, with everything on a majority

	movers    *status.Movers
	feeds     *cdc.Feeds
	overviews *status.Overviews

	verifier *verify.Verifier
	archives *archiving.Archives
	others   *replication.Peers
	initial  *initial.Files
	vote     *voter.Archive // what the archive does where it votes

}
