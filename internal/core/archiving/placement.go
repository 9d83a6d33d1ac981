package archiving

// A recovery puts every database without a --db into --db-dir. This file records in the archive which databases lay
// elsewhere, so that setup can ask for their paths before the application starts without them.

import (
	"context"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"strings"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/walstream"
)

// Keys in the object metadata of an epoch's manifest.
const (
	metaInDBDir = "lsnode-in-db-dir" // "true" or "false"
	// metaPathSum identifies a path outside --db-dir by its checksum, because the path may be too long for metadata.
	metaPathSum = "lsnode-path-crc32"
)

// Placement says where the primary of an epoch had a database's file. The zero value means that the archive has no record.
type Placement struct {
	InDBDir    bool
	PathSum    string // identifies the path if the file lay outside --db-dir; otherwise empty
	File       string // the file name that a recovery gives the database
	Unreadable bool   // the archive may have a record that could not be read
}

// Misplaced reports whether a recovery with cfg, and without a --db for the database, is known to put it where the
// application did not use it. The recovery's --db-dir may well lead to the path that a --db used to name.
func (p Placement) Misplaced(cfg config.Config, name string) bool {
	return p.PathSum != "" && p.PathSum != pathSum(cfg.ReplicaPath(name, p.File))
}

func pathSum(path string) string {
	return fmt.Sprintf("%08x", crc32.ChecksumIEEE([]byte(filepath.Clean(path))))
}

// placementMeta returns the record of a database's path on this node, for the manifest of its epoch.
func (a *Archives) placementMeta(name string) store.Meta {
	d := a.Databases.Known(name)
	if d == nil {
		return nil
	}
	return describePlacement(a.Config, config.Database{Name: name, Path: d.Path}, a.Databases.Explicit(name))
}

// describePlacement implements [Archives.placementMeta]. explicit says whether the operator has named the path. A replica that
// the node has put in its data directory gets no record, because that path says nothing about the application's.
func describePlacement(cfg *config.Config, db config.Database, explicit bool) store.Meta {
	file := config.FileName(db.Name, db.Path)
	if !explicit && filepath.Dir(db.Path) == filepath.Dir(config.Config{DataDir: cfg.DataDir}.CopyPath(db.Name)) {
		return nil
	}
	if cfg.DBDir != "" {
		isTenant := !explicit && strings.HasPrefix(db.Path, filepath.Clean(cfg.DBDir)+"/")
		if isTenant || config.FileIdentity(db.Path) == config.FileIdentity(cfg.ReplicaPath(db.Name, file)) {
			return store.Meta{metaInDBDir: "true"}
		}
	}
	return store.Meta{metaInDBDir: "false", metaPathSum: pathSum(db.Path)}
}

// readPlacement returns the record of a database's path in an epoch.
func readPlacement(ctx context.Context, st store.Store, name string, epoch walstream.Epoch) Placement {
	manifest, err := st.Stat(ctx, layout.EpochFolder(name, epoch, st.Directory()).Manifest())
	if err != nil {
		return Placement{Unreadable: true}
	}
	meta := manifest.Meta
	return Placement{InDBDir: meta[metaInDBDir] == "true", PathSum: meta[metaPathSum], File: layout.FileName(meta)}
}

// LastPlacement returns the record of the newest primary that has archived a database to one of the destinations.
func LastPlacement(destinations []Backup) Placement {
	last := Backup{Placement: Placement{Unreadable: true}}
	for _, b := range destinations {
		betterCopy := b.Epoch == last.Epoch && b.Epoch != 0 && last.Placement.Unreadable
		if b.Epoch > last.Epoch || betterCopy {
			last = b
		}
	}
	return last.Placement
}
