package archiving

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/firststart"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Bootstrap starts a new cluster with this node as its only member.
type Bootstrap struct {
	Node
	archives *Archives
	catalog  *catalog.Set
}

// NewBootstrap returns a Bootstrap that restores from a into the given databases.
func NewBootstrap(a *Archives, databases *catalog.Set) *Bootstrap {
	return &Bootstrap{Node: a.Node, archives: a, catalog: databases}
}

// createCluster creates a one-node cluster, either empty or restored from the archive. It fails if there is
// nothing to replicate: no configured database, no watched directory and no database in the archive. That
// keeps a node from forming a cluster of its own when the operator meant it to join one.
func (b *Bootstrap) createCluster(ctx context.Context) error {
	if err := b.catalog.Registry.Scan(); err != nil {
		return err
	}
	origin, err := b.Origin(ctx)
	if err != nil {
		return fmt.Errorf("bootstrap cluster in %s: %w", b.Config.DataDir, err)
	}
	if err := b.Config.CheckBootstrap(len(origin.Databases)+len(origin.Unregistered) > 0); err != nil {
		return err
	}
	for name, path := range b.catalog.Registry.Local() {
		if slices.Contains(origin.Databases, name) || slices.Contains(origin.Unregistered, name) || !origin.Deleted[name].IsZero() {
			continue
		}
		if err := refuseFenced(ctx, path, b.Config.Embedded); err != nil {
			return fmt.Errorf("bootstrap cluster with database %s (%s): %w", name, path, err)
		}
	}
	if err := b.Cluster.Bootstrap(ctx, origin); err != nil {
		return err
	}
	outcome := firststart.Created
	if len(origin.Databases)+len(origin.Unregistered)+len(origin.Deleted) > 0 {
		outcome = firststart.Recovered
	}
	firststart.RecordOutcome(b.Config, outcome)
	return nil
}

// The Origin method prepares the initial state of a new cluster by restoring its databases from the archive. It
// also makes the cluster the archive's owner. Taking over another cluster's archive requires --adopt-archive.
//
// The call can be repeated after a crash at any point, and then skips the databases whose download is still current.
// A repeated call needs the cluster token to prove that it owns the archive. Origin therefore saves the token
// before it claims the archive.
func (b *Bootstrap) Origin(ctx context.Context) (cluster.Origin, error) {
	if b.Config.Archive == "" {
		return cluster.Origin{}, nil
	}
	token, err := b.token()
	if err != nil {
		return cluster.Origin{}, err
	}
	ownership, err := FindOwnership(ctx, OwnershipOptions{URLs: b.Config.Archives(),
		Open: b.archives.OpenStore, Key: token.ArchiveKey(), Adopt: b.Config.Adopt, Gone: b.isGone, Logger: b.Logger})
	if err != nil {
		return cluster.Origin{}, err
	}
	if !b.Config.Adopt {
		if err := b.checkClusterDown(ctx, ownership, token); err != nil {
			return cluster.Origin{}, err
		}
	}
	r := &bootstrapRestore{bootstrap: b, ownership: ownership}
	if err := ownership.withResponsiveSources(ctx, r.planFrom); err != nil {
		return cluster.Origin{}, err
	}
	if err := r.checkClaimable(ctx); err != nil {
		return cluster.Origin{}, err
	}
	id, err := ownership.Claim(ctx, func() error { return secure.SaveToken(b.Config.DataDir, token) })
	if err != nil {
		return cluster.Origin{}, err
	}
	if err := r.restore(ctx); err != nil {
		return cluster.Origin{}, err
	}
	known := max(uint64(r.epoch), ownership.HighestEpoch())
	if ownership.Cluster != "" { // the cluster is being restored from its own archive
		if err := r.lockOutOldNodes(ctx, known); err != nil {
			return cluster.Origin{}, err
		}
	}
	b.archives.consolidation.Store(r.planConsolidation())
	if len(b.archives.destinations) == 1 { // one of several may have newer commits that could not be read
		b.archives.destinations[0].restored.Store(true)
	}
	if len(r.archived) == 0 && (firststart.TokenReused(b.Config) || b.Config.Adopt) {
		b.archives.announce("NO BACKUP FOUND; starting a new cluster; if this is a recovery, stop this node, "+
			"correct --archive, and move the data directory and the database files away", ownership.URLs())
	}
	return cluster.Origin{ID: id, Epoch: known, Databases: r.names(), Files: r.files(), Unregistered: r.unregistered,
		Skipped: r.skipped, Deleted: r.deleted, Tasks: r.taskHistory()}, nil
}

// planFrom plans the restore from the given destinations, and checks that they are safe to restore from. It replaces the
// plan of an earlier call.
func (r *bootstrapRestore) planFrom(ctx context.Context, sources []restore.Destination) error {
	r.sources, r.planned, r.unregistered, r.skipped, r.deleted = sources, nil, nil, nil, map[string]state.Position{}
	if err := r.plan(ctx); err != nil {
		return err
	}
	for _, at := range sources {
		if err := r.checkLitestream(ctx, at); err != nil {
			return err
		}
	}
	if r.bootstrap.Config.Adopt || r.ownership.Cluster == "" {
		return nil
	}
	for _, at := range sources {
		r.warnOfNestedCopy(ctx, at, r.ownership.Cluster)
	}
	return r.checkEpochsRecorded(r.ownership.Owned)
}

// checkClaimable returns an error if the archive has databases of an unknown cluster that the operator has not adopted, or
// if its URL names a database's directory within another archive.
func (r *bootstrapRestore) checkClaimable(ctx context.Context) error {
	if len(r.ownership.Owned) == 0 && len(r.planned)+len(r.unregistered)+len(r.deleted) > 0 && !r.bootstrap.Config.Adopt {
		return fmt.Errorf("archive %s holds databases (%s) but no %s that identifies their cluster; "+
			"use another archive, or pass --adopt-archive to transfer the archive and its databases to this cluster",
			r.ownership.URLs(), strings.Join(r.archived, ", "), layout.ClusterKey)
	}
	if len(r.archived) > 0 { // the primary checks the root, without delaying the recovery
		return nil
	}
	for _, dest := range r.ownership.readable {
		if err := checkArchiveRoot(ctx, dest.store); err != nil {
			return err
		}
	}
	return nil
}

// lockOutOldNodes stops the nodes from before the restore, which may still be running, from writing to the archive. It
// records an epoch floor far above known, their highest known epoch. A cluster that started below the floor may not write
// to the archive.
func (r *bootstrapRestore) lockOutOldNodes(ctx context.Context, known uint64) error {
	b := r.bootstrap
	if !b.Config.Adopt {
		if err := r.checkUnchanged(ctx); err != nil {
			return err
		}
	}
	// Also keep the floor in memory, so that it can be written later to destinations that are unreachable now.
	b.archives.EpochFloor.Raise(state.Beyond(known, b.Cluster.Self()))
	return r.ownership.Renew(ctx, b.archives.EpochFloor.Load())
}

// token returns the cluster token for a bootstrap. It prefers the configured token, then one that an earlier
// attempt saved in the data directory. Otherwise it generates a token, which the caller must save before
// writing to the archive.
func (b *Bootstrap) token() (secure.Token, error) {
	if b.Config.Token != "" {
		return secure.ParseToken(b.Config.Token)
	}
	token, err := secure.LoadToken(filepath.Join(b.Config.DataDir, secure.TokenFile))
	if errors.Is(err, fs.ErrNotExist) {
		return secure.NewToken(), nil
	}
	return token, err
}

// refuseFenced returns an error if lsnode has marked the file at path read-only, which shows that the file
// already belongs to a cluster. Without this check, a follower that lost its data directory could bootstrap and
// become a second primary.
func refuseFenced(ctx context.Context, path string, shared bool) (err error) {
	db, err := sqlitedb.Open(ctx, path, sqlitedb.Options{Shared: shared})
	if err != nil {
		// A file that is missing or cannot be opened cannot be recognized as a replica. Leave such problems for
		// other code to report.
		return nil
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	mark, err := sqlitefile.CurrentMark(db.Files())
	if err == nil && mark > sqlitefile.MarkWAL {
		err = dbfile.ErrFencedCopy
	}
	return err
}

// KeyOf returns the key with which the cluster that has a token proves that it owns an archive.
func KeyOf(token string) ([]byte, error) {
	parsed, err := secure.ParseToken(token)
	if err != nil {
		return nil, err
	}
	return parsed.ArchiveKey(), nil
}
