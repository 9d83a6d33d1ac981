package settings

import (
	"cmp"
	"context"
	"maps"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/internal/core/replication"
	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/node/config"
)

// declarationsFile, in the data directory, stores the [Declarations], so that a restarted node knows the cluster's
// archive before it can become primary.
const (
	declarationsFile    = "archive-settings.json"
	declarationsVersion = 1
)

type storedDeclarations struct {
	Version int          `json:"version"`
	Nodes   Declarations `json:"nodes"`
}

func (e *Exchange) declarationsPath() string {
	return filepath.Join(e.roles.Config.DataDir, declarationsFile)
}

// load reads the stored declarations. The other nodes replace those of an unreadable file.
func (e *Exchange) load() {
	var stored storedDeclarations
	if err := durable.ReadJSON(e.declarationsPath(), declarationsVersion, &stored); err != nil {
		e.roles.Shared.Logger.Warn("cannot read the cluster's archive settings; waiting for another node to send them", "error", err)
		return
	}
	e.declared, e.stored = stored.Nodes, stored.Nodes
}

// StoredURLs returns the archive destinations that any node has declared, as a stopped node last knew them.
func StoredURLs(dataDir string) (urls []string, err error) {
	var stored storedDeclarations
	err = durable.ReadJSON(filepath.Join(dataDir, declarationsFile), declarationsVersion, &stored)
	for _, d := range stored.Nodes {
		urls = append(urls, d.URLs...)
	}
	return urls, err
}

// StoredArchive returns the archive that a voter without archive flags inherits, as the node in dataDir last knew it.
func StoredArchive(dataDir string) (Archive, error) {
	var stored storedDeclarations
	err := durable.ReadJSON(filepath.Join(dataDir, declarationsFile), declarationsVersion, &stored)
	return stored.Nodes.resolve(config.Config{}), err
}

// QueryArchive is like [StoredArchive] for a host that has yet to join the peers. known is false if none responds.
func QueryArchive(ctx context.Context, token string, peers []string) (_ Archive, known bool) {
	var all Declarations
	for _, v := range replication.VisitPeers[response](ctx, token, peers, Method, Report{Query: true}) {
		all, known = all.merge(v.Response.Declarations), known || v.Err == nil
	}
	return all.resolve(config.Config{}), known
}

// learn merges another node's declarations, which may be nil, renews this node's, and stores the result.
func (e *Exchange) learn(others Declarations) {
	e.storing.Lock()
	defer e.storing.Unlock()
	now, primary := time.Now(), e.roles.Session() != nil
	e.mu.Lock()
	next := e.declared.merge(others).declare(e.roles.Cluster.Self(), e.config, primary, now)
	if nodes := e.roles.Cluster.State().Nodes; primary { // another node's list of members may be outdated
		next = next.supersede(e.roles.Cluster.Self(), func(id string) bool { return nodes[id].ID != "" }, now)
	}
	if !sameVersions(next, e.declared) {
		e.declared = next
		e.composeLocked()
		e.ArchiveChanged.Notify()
	}
	e.mu.Unlock()
	if sameVersions(next, e.stored) {
		return
	}
	err := durable.WriteJSON(e.declarationsPath(), storedDeclarations{declarationsVersion, next}, 0o600)
	if err == nil {
		e.stored = next
	} else if !e.storeFailed {
		e.roles.Shared.Logger.Warn("cannot store the cluster's archive settings; retrying", "error", err)
	}
	e.storeFailed = err != nil
}

func sameVersions(a, b Declarations) bool {
	return maps.EqualFunc(a, b, func(a, b Declaration) bool { return a.Version == b.Version })
}

// Archive returns the archive settings with which this node should run.
func (e *Exchange) Archive() Archive {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.declared.resolve(e.config)
}

// ClusterArchives reports whether the cluster has an archive, even if this node has opted out.
func (e *Exchange) ClusterArchives() bool {
	e.mu.Lock()
	defer e.mu.Unlock()
	return len(e.declared.resolve(config.Config{}).URLs) > 0
}

// UseArchive records the destinations and recipients with which this node runs, which a primary changes only between
// terms. The access function provides Report.CannotArchive and Report.MaybeOutage.
func (e *Exchange) UseArchive(a Archive, access func() (unable, maybeOutage bool)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.inUse, e.access = a, access
	e.composeLocked()
}

// composeLocked builds this node's report from its flags and the archive settings in use. An inherited retention needs
// no new term, so it is always the latest.
func (e *Exchange) composeLocked() {
	r, c, latest := e.published, e.inUse.Apply(e.config), e.declared.resolve(e.config)
	if c.ArchivePolicy.Retention = cmp.Or(c.ArchivePolicy.Retention, latest.Retention); c.ArchivePolicy.Detail == nil {
		c.ArchivePolicy.Detail = latest.Detail
	}
	r.Digests, r.Declarations = maps.Clone(r.Digests), e.declared
	r.CannotArchive, r.MaybeOutage = e.access()
	r.ApplicationDown = e.applicationDown
	r.Inherits = mayInherit(e.config) && e.config.Archive == ""
	r.setArchive(c)
	e.own = &r
}
