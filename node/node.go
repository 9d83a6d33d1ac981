package node

import (
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/node/application"
	"github.com/lsnode/lsnode/node/archives"
	"github.com/lsnode/lsnode/node/archivevoter"
	"github.com/lsnode/lsnode/node/changes"
	"github.com/lsnode/lsnode/node/confirm"
	"github.com/lsnode/lsnode/node/database/local"
	"github.com/lsnode/lsnode/node/databases"
	"github.com/lsnode/lsnode/node/disks"
	"github.com/lsnode/lsnode/node/endpoints"
	"github.com/lsnode/lsnode/node/feeds"
	"github.com/lsnode/lsnode/node/following"
	"github.com/lsnode/lsnode/node/hook"
	"github.com/lsnode/lsnode/node/initial"
	"github.com/lsnode/lsnode/node/livestream"
	"github.com/lsnode/lsnode/node/metrics"
	"github.com/lsnode/lsnode/node/overview"
	"github.com/lsnode/lsnode/node/proxies"
	"github.com/lsnode/lsnode/node/registry"
	"github.com/lsnode/lsnode/node/roles"
	"github.com/lsnode/lsnode/node/sql"
	"github.com/lsnode/lsnode/node/survey"
	"github.com/lsnode/lsnode/node/verify"
)

// Node is one node's life. It implements [cluster.Data] and [api.Backend].
type Node struct {
	cfg        Config
	log        *slog.Logger
	cluster    *cluster.Cluster
	registry   *registry.Registry
	databases  *databases.Set
	disks      *disks.Disks
	metrics    *metrics.Metrics
	heartbeats *following.Heartbeats
	confirmer  *confirm.Confirmer
	guardErr   error // why this node can't have a guard
	app        *application.Supervisor
	hooks      *hook.Runner // nil: none are configured
	proxies    *proxies.Proxies
	sql        *sql.SQL
	http       *endpoints.Endpoints
	shared     *local.Shared

	stopping      atomic.Pointer[time.Time] // since when; nil: it is not
	promoteFailed chan struct{}             // holds a token when the command for a promotion has failed

	stream    *livestream.Link
	following *following.Follower
	roles     *roles.Roles // what this node is at the moment
	handed    atomic.Bool  // this node has handed over since it was primary last, with everything on a majority

	movers    *changes.Movers
	feeds     *feeds.Feeds
	overviews *overview.Overviews

	verifier *verify.Verifier
	archives *archives.Archives
	others   *survey.Others
	initial  *initial.Files
	vote     *archivevoter.Archive // what the archive does where it votes

}
