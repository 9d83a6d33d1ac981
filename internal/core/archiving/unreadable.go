package archiving

import (
	"fmt"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/archive/fanout"
	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// unreadableMarker is the path of an empty file which records that a recovery could not restore a database from one
// destination. Segments would be useless there, so the next upload must be a snapshot.
//
// A recovery has no replicated state yet, and does not read the archive again after a crash. The file therefore holds
// the finding until the archiver has reported it to the cluster.
type unreadableMarker string

// unreadableMarker returns the marker of a database at the destination with the given configured URL.
func (a *Archives) unreadableMarker(url, db string) unreadableMarker {
	return unreadableMarker(filepath.Join(a.Config.DataDir, "archive", "unreadable-"+fanout.ID(url)+"-"+db))
}

func (m unreadableMarker) create() error {
	if err := durable.MkdirAll(filepath.Dir(string(m))); err != nil {
		return err
	}
	return durable.Replace(string(m), nil)
}

func (m unreadableMarker) exists() bool {
	_, err := os.Stat(string(m))
	return err == nil
}

func (m unreadableMarker) remove() {
	_ = os.Remove(string(m)) // a marker has no effect once an upload is recorded
}

// markIfUnreadable creates the marker of p's destination if readErr, the result of downloading p, shows damage or cold
// storage. It returns readErr, unless the marker cannot be created.
func (r *bootstrapRestore) markIfUnreadable(p *restore.Point, readErr error) error {
	if !staysUnreadable(readErr) {
		return readErr
	}
	for _, dest := range r.ownership.readable {
		if dest.store.URL() != p.Store.URL() {
			continue
		}
		if err := r.bootstrap.archives.unreadableMarker(dest.url, p.Plan.Database).create(); err != nil {
			return fmt.Errorf("record that %s needs a new snapshot: %w", p.Store.URL(), err)
		}
	}
	return readErr
}
