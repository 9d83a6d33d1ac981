package archivevoter

import (
	"fmt"
	"path/filepath"

	"github.com/lsnode/lsnode/walstream/durable"
)

// savedFile, in the data directory, stores the archive voter's ID, key and location. A restarted host
// cannot take them from the replicated state, because it may need the archive's vote to elect the leader
// that confirms that state.
const (
	savedFile    = "voter.json"
	savedVersion = 1
)

// Saved is the information about the archive voter that a host stores in its data directory.
type Saved struct {
	Version int    `json:"version"`
	ID      string `json:"id"`
	Key     []byte `json:"key"`
	Place   string `json:"place"`          // identifies the store that contains the record
	Number  uint64 `json:"number"`         // highest record number seen; saved only occasionally
	Lost    bool   `json:"lost,omitempty"` // the record was deleted or rolled back; never use it again
}

// Load reads the voter information from a data directory. It returns the zero value if there is none.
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

// Forget removes the voter information from a data directory.
func Forget(dataDir string) error {
	if err := durable.Remove(filepath.Join(dataDir, savedFile)); err != nil {
		return fmt.Errorf("remove archive voter state: %w", err)
	}
	return nil
}
