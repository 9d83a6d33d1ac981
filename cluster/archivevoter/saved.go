package archivevoter

import (
	"fmt"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// savedFile is the file in the data directory that stores the ID, encryption key and location of the archive
// voter, the emulated third Raft voter. A restarted host cannot rely on Raft's replicated state for these
// values. That state is confirmed only once there is a leader, and electing a leader may need this voter.
const (
	savedFile    = "voter.json"
	savedVersion = 1
)

// Saved is what a host must remember across restarts to use the archive as a Raft voter. The host stores it in
// its data directory.
type Saved struct {
	Version     int    `json:"version"`
	ID          string `json:"id"`
	Key         []byte `json:"key"`
	Destination string `json:"place"` // identifies the object store that holds the voter's state
	// The Number field is the highest sequence number that this host has seen in the archive voter's stored
	// state. Each write increments that number, so reading a lower one reveals a rollback. The field is saved
	// only occasionally, so it may lag.
	Number uint64 `json:"number"`
	Lost   bool   `json:"lost,omitempty"` // the voter's state was deleted or rolled back; never use this voter again
}

// Load reads the file that [Saved.Save] wrote to a data directory. It returns the zero value if the file does
// not exist.
func Load(dataDir string) (Saved, error) {
	var s Saved
	if err := durable.ReadJSON(filepath.Join(dataDir, savedFile), savedVersion, &s); err != nil {
		return Saved{}, fmt.Errorf("read archive voter state: %w", err)
	}
	return s, nil
}

// Save durably writes s to a data directory.
func (s Saved) Save(dataDir string) error {
	s.Version = savedVersion
	if err := durable.WriteJSON(filepath.Join(dataDir, savedFile), s, 0o600); err != nil {
		return fmt.Errorf("save archive voter state: %w", err)
	}
	return nil
}

// Forget deletes the file that [Saved.Save] wrote to a data directory. A missing file is not an error.
func Forget(dataDir string) error {
	if err := durable.Remove(filepath.Join(dataDir, savedFile)); err != nil {
		return fmt.Errorf("remove archive voter state: %w", err)
	}
	return nil
}
