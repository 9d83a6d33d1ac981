// Package litestream03 recognizes the replicas of Litestream 0.3, so that lsnode mistakes them neither for a damaged
// archive nor for an empty location. It only lists keys, and cannot restore such a replica.
//
// A replica consists of generations/ID/snapshots/ and generations/ID/wal/. An ID has 16 random hex digits, so a
// generation's directory is named like an epoch of a database called "generations".
package litestream03

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/walstream"
)

// Directory is the name of a replica's only top-level directory.
const Directory = "generations"

// Description names a replica in messages, and says how to restore it.
const Description = `a replica of Litestream 0.3, which lsnode cannot read; restore it with that version's ` +
	`"litestream restore -o FILE DB_PATH" and your litestream.yml (see docs/from-litestream.md)`

// Generations returns the IDs of the generations at the root of st, as the epochs for which they could be mistaken.
func Generations(ctx context.Context, st store.Store) ([]walstream.Epoch, error) {
	folders, err := entries(ctx, st, Directory+"/")
	if err != nil {
		return nil, err
	}
	var ids []walstream.Epoch
	for _, folder := range slices.Backward(folders) {
		_, id, err := layout.ParseEpochFolder(folder)
		if err != nil || !strings.HasSuffix(folder, "/") {
			continue
		}
		keys, err := entries(ctx, st, folder)
		switch {
		case err != nil:
			return nil, err
		case slices.Contains(keys, folder+"snapshots/"), slices.Contains(keys, folder+"wal/"):
			ids = append(ids, id)
		case slices.Contains(keys, layout.EpochFolder(Directory, id, st.Directory()).Manifest()):
			// Real epochs sort before random IDs, so a database of this name does not cost a listing per epoch.
			return ids, nil
		}
	}
	return ids, nil
}

// entries returns the keys of the objects and subdirectories in a directory.
func entries(ctx context.Context, st store.Store, directory string) (keys []string, _ error) {
	for o, err := range st.List(ctx, directory, "", true) {
		if err != nil {
			return nil, fmt.Errorf("list %s: %w", directory, err)
		}
		keys = append(keys, o.Key)
	}
	return keys, nil
}

// Exists reports whether there is a replica at the root of st.
func Exists(ctx context.Context, st store.Store) (bool, error) {
	ids, err := Generations(ctx, st)
	return len(ids) > 0, err
}

// WrittenAfter reports whether the replica in st has a snapshot or WAL segment that was written after t.
func WrittenAfter(ctx context.Context, st store.Store, t time.Time) (bool, error) {
	for o, err := range st.List(ctx, Directory+"/", "", false) {
		if err != nil {
			return false, fmt.Errorf("list the replica of Litestream 0.3: %w", err)
		}
		isData := strings.Contains(o.Key, "/snapshots/") || strings.Contains(o.Key, "/wal/")
		if isData && o.Modified.After(t) {
			return true, nil
		}
	}
	return false, nil
}

// CheckNewArchive returns an error if st holds a replica and no cluster has claimed it. The operator then probably
// expects a restore, but the application would start with an empty database.
func CheckNewArchive(ctx context.Context, st store.Store) error {
	if exists, err := Exists(ctx, st); !exists {
		return err
	}
	if _, err := st.Stat(ctx, layout.ClusterKey); !errors.Is(err, store.ErrNotFound) {
		return err
	}
	return fmt.Errorf("--archive needs a new prefix, because %s holds %s", st.URL(), Description)
}
