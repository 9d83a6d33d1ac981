package guard

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/walstream/durable"
)

// lateFile is DATA-DIR/guard-late.json: how often guards of this node were late.
// A guard writes it, mostly after its node's death; every later life reads it.
const (
	lateFile    = "guard-late.json"
	lateVersion = 1
)

// Late is how often guards have closed databases to writers after another node
// may have opened its copies: at the lease's end and the margin.
type Late struct {
	Count int           `json:"count"`
	Worst time.Duration `json:"worst_ns"`
	Last  time.Time     `json:"last"`
}

// lateRecord is the file's content.
type lateRecord struct {
	Version int `json:"version"`
	Late
}

// readLate reads the file; one that is not there says never.
func readLate(dataDir string) (Late, error) {
	path := filepath.Join(dataDir, lateFile)
	var r lateRecord
	if err := durable.ReadJSON(path, lateVersion, &r); err != nil {
		return Late{}, fmt.Errorf("read how often guards were late: %w", err)
	}
	if r.Count < 0 || r.Worst < 0 {
		return Late{}, fmt.Errorf("read %s: a number is negative", path)
	}
	return r.Late, nil
}

// addLate counts one more, durable on return. What can't be read is begun anew.
func addLate(dataDir string, late time.Duration, at time.Time) error {
	was, _ := readLate(dataDir)
	r := lateRecord{Version: lateVersion, Late: Late{Count: was.Count + 1, Worst: max(was.Worst, late), Last: at.Round(0)}}
	if err := durable.WriteJSON(filepath.Join(dataDir, lateFile), r, 0o600); err != nil {
		return fmt.Errorf("keep that a guard was late: %w", err)
	}
	return nil
}
