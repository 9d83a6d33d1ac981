package consensus

import (
	"errors"
	"path/filepath"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

const (
	retainedSnapshots = 2
	// snapshotsDir and unfinishedSuffix are the library's names for the snapshots' directory, and for a snapshot that is
	// still being written.
	snapshotsDir     = "snapshots"
	unfinishedSuffix = ".tmp"
)

// snapshotStore adds the directory fsyncs that the library's store omits. Without them, a power failure could leave a
// snapshot without its files, although the log entries that it replaces are already deleted.
type snapshotStore struct {
	*raft.FileSnapshotStore
	path string
}

// openSnapshots opens the snapshots in Raft's directory, and creates their subdirectory if necessary.
func openSnapshots(dir string, logger hclog.Logger) (*snapshotStore, error) {
	path := filepath.Join(dir, snapshotsDir)
	if err := durable.MkdirAll(path); err != nil {
		return nil, err
	}
	store, err := raft.NewFileSnapshotStoreWithLogger(dir, retainedSnapshots, logger)
	if err != nil {
		return nil, err
	}
	return &snapshotStore{store, path}, nil
}

// Create implements [raft.SnapshotStore]. The library creates both files of a snapshot here. Closing the sink syncs their
// content, and then renames their directory.
func (s *snapshotStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, transport raft.Transport) (raft.SnapshotSink, error) {
	sink, err := s.FileSnapshotStore.Create(version, index, term, configuration, configurationIndex, transport)
	if err != nil {
		return nil, err
	}
	if err := durable.SyncDir(filepath.Join(s.path, sink.ID()+unfinishedSuffix)); err != nil {
		return nil, errors.Join(err, sink.Cancel())
	}
	return sink, nil
}
