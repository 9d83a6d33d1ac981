package recovery

import (
	"fmt"
	"path/filepath"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/durable"
)

// missedFile stores the epoch of a run of "lsnode recover" on another host. This node learns of such a run from
// the archive or from another member.
//
// If the command is later run on this node, it picks an epoch above the stored one. The archive would reject a
// lower epoch.
const (
	missedFile    = "missed-recovery.json"
	missedVersion = 1
)

type missed struct {
	Version  int            `json:"version"`
	Recovery state.Recovery `json:"recovery"`
}

// LoadMissed returns the details of a quorum-loss recovery that excluded this node, as stored by [SaveMissed].
// It returns the zero value if none is stored.
func LoadMissed(dataDir string) (state.Recovery, error) {
	var m missed
	if err := durable.ReadJSON(filepath.Join(dataDir, missedFile), missedVersion, &m); err != nil {
		return state.Recovery{}, fmt.Errorf("load missed recovery: %w", err)
	}
	return m.Recovery, nil
}

// SaveMissed durably stores the details of a quorum-loss recovery ("lsnode recover") that excluded this node.
// Passing the zero value deletes the stored details.
func SaveMissed(dataDir string, r state.Recovery) error {
	if stored, err := LoadMissed(dataDir); err == nil && stored.Epoch == r.Epoch {
		return nil
	}
	path := filepath.Join(dataDir, missedFile)
	if r.Epoch == 0 {
		return durable.Remove(path)
	}
	return durable.WriteJSON(path, missed{Version: missedVersion, Recovery: r}, 0o600)
}
