// Package archiving begins a cluster of one node: from nothing, or from what its archive holds,
// once it is known that no cluster lives that the archive belongs to.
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
	"github.com/lsnode/lsnode/cluster"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/node/internal/database/dbfile"
	"github.com/lsnode/lsnode/node/internal/replication/role"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// Bootstrap begins clusters for a node.
type Bootstrap struct {
	*role.Roles
	archives *Archives
}

// New returns what begins clusters for a node.
func NewBootstrap(r *role.Roles, a *Archives) *Bootstrap {
	return &Bootstrap{Roles: r, archives: a}
}

// begin begins a cluster of one: from nothing, or from what its archive holds.
// It needs to know which databases it is for: a node that was meant to join, and
// whose operator forgot to say so, must not become a cluster of its own.
func (b *Bootstrap) begin(ctx context.Context) error {
	if err := b.Databases.Registry.Scan(); err != nil {
		return err
	}
	origin, err := b.Origin(ctx)
	if err != nil {
		return fmt.Errorf("begin a cluster in %s: %w", b.Config.DataDir, err)
	}
	if err := b.Config.Begins(len(origin.Databases) > 0); err != nil {
		return err
	}
	for name, path := range b.Databases.Registry.Local() {
		if slices.Contains(origin.Databases, name) {
			continue
		}
		if err := refuseFenced(ctx, path, b.Config.Embedded); err != nil {
			return fmt.Errorf("begin a cluster with database %s, %s: %w", name, path, err)
		}
	}
	return b.Cluster.Bootstrap(ctx, origin)
}

// Origin finds out what the new cluster goes on from, and restores it. An archive
// that is nobody's is taken; one that is another cluster's only if it is to be
// adopted. After a crash anywhere in it, it goes on: the token and then the
// archive's owner are written first, and a database counts as restored once the
// log begins with it.
func (b *Bootstrap) Origin(ctx context.Context) (cluster.Origin, error) {
	if b.Config.Archive == "" {
		return cluster.Origin{}, nil
	}
	token, err := b.token()
	if err != nil {
		return cluster.Origin{}, err
	}
	past, err := FindOwnership(ctx, OwnershipOptions{URLs: b.Config.Archives(),
		Open: b.archives.OpenStore, Key: token.ArchiveKey(), Adopt: b.Config.Adopt, Logger: b.Shared.Logger})
	if err != nil {
		return cluster.Origin{}, err
	}
	for _, p := range past.Owned {
		if b.Config.Adopt {
			break
		}
		if err := b.askLiving(ctx, p.URL, p.Owner, token); err != nil {
			return cluster.Origin{}, err
		}
	}
	r := &restoration{all: b, places: past.Places()}
	if err := r.survey(ctx); err != nil {
		return cluster.Origin{}, err
	}
	if len(past.Owned) == 0 && len(r.found) > 0 && !b.Config.Adopt {
		return cluster.Origin{}, fmt.Errorf("archive %s holds databases (%s) and no %s that says whose it is: "+
			"name another archive, or give --adopt-archive, which takes it and the databases in it over for this cluster",
			past.URLs(), strings.Join(r.names(), ", "), layout.ClusterKey)
	}
	id, err := past.Take(ctx, func() error { return secure.SaveToken(b.Config.DataDir, token) })
	if err != nil {
		return cluster.Origin{}, err
	}
	if err := r.restore(ctx); err != nil {
		return cluster.Origin{}, err
	}
	known := max(uint64(r.epoch), past.Known())
	if past.Cluster != "" { // its former life, should it go on somewhere, is told
		b.archives.Floor.Raise(state.Beyond(known, b.Cluster.Self())) // for the places that are not reached now
		if err := past.Renew(ctx, b.archives.Floor.Load()); err != nil {
			return cluster.Origin{}, err
		}
	}
	return cluster.Origin{ID: id, Epoch: known, Databases: r.names(), Files: r.files()}, nil
}

// token returns the token that was given or that the data dir has, or a new
// one. It is durable in the data dir if it can show that an archive is this
// cluster's: an attempt after a crash has to have the same.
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

// refuseFenced refuses a file that is a copy of some cluster, before anything is
// made of it: a follower whose data dir was lost must not become a second
// primary.
func refuseFenced(ctx context.Context, path string, shared bool) (err error) {
	db, err := sqlitedb.Open(ctx, path, sqlitedb.Options{Shared: shared})
	if err != nil {
		return nil // what is no database, or not there yet, is refused in its own time
	}
	defer func() { err = errors.Join(err, db.Close()) }()
	mark, err := sqlitefile.CurrentMark(db.Files())
	if err == nil && mark > sqlitefile.MarkWAL {
		err = dbfile.ErrFencedCopy
	}
	return err
}
