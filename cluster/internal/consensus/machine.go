package consensus

import (
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/lsnode/lsnode/internal/sys/notify"
)

// maxSnapshot limits the size of a snapshot that is read into memory. A database's archive report can take 10 kB per
// destination, and each name that was ever deleted takes up to 120 bytes.
const maxSnapshot = 128 << 20

// fsm adapts a [Machine] to Raft.
type fsm struct {
	machine Machine
	// configIndex is the log index of the last membership change that Raft has applied. It is 0 after startup
	// and after a snapshot is restored, until Raft applies a membership change.
	configIndex atomic.Uint64
	// logChanged is notified when a log entry is stored, when a command or a membership change is applied, and
	// when Raft is closed.
	logChanged notify.Notifier

	mu      sync.Mutex // held while Apply or Restore changes the state machine
	applied uint64     // log index of the last command applied since startup; guarded by mu
}

var _ raft.ConfigurationStore = (*fsm)(nil)

// StoreConfiguration implements [raft.ConfigurationStore].
func (f *fsm) StoreConfiguration(index uint64, _ raft.Configuration) {
	f.configIndex.Store(index)
	f.logChanged.Notify()
}

// Apply implements [raft.FSM].
func (f *fsm) Apply(entry *raft.Log) any {
	f.logChanged.Notify()
	if entry.Type != raft.LogCommand {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.applied = entry.Index
	return f.machine.Apply(entry.Index, entry.Data)
}

// Snapshot implements [raft.FSM].
func (f *fsm) Snapshot() (raft.FSMSnapshot, error) {
	data, err := f.machine.Snapshot()
	if err != nil {
		return nil, err
	}
	return snapshot(data), nil
}

// Restore implements [raft.FSM].
func (f *fsm) Restore(r io.ReadCloser) (err error) {
	defer func() { err = errors.Join(err, r.Close()) }()
	data, err := io.ReadAll(io.LimitReader(r, maxSnapshot+1))
	if err != nil {
		return fmt.Errorf("read cluster state snapshot: %w", err)
	}
	if len(data) > maxSnapshot {
		return fmt.Errorf("read cluster state snapshot: more than %d bytes", maxSnapshot)
	}
	// The snapshot may contain a newer membership configuration, but Raft does not pass its index. Mark the
	// index as unknown.
	f.configIndex.Store(0)
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.machine.Restore(data)
}

// snapshot is an immutable, encoded copy of the state machine's state.
type snapshot []byte

// Persist implements [raft.FSMSnapshot].
func (s snapshot) Persist(sink raft.SnapshotSink) error {
	if _, err := sink.Write(s); err != nil {
		return errors.Join(err, sink.Cancel())
	}
	return sink.Close()
}

// Release implements [raft.FSMSnapshot].
func (s snapshot) Release() {}
