package guard

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// lateFile names a file in the data directory that counts the guard process's failures to block writers in
// time. "In time" means before another node may start writing, which is shortly after the lease deadline. The
// node reads the file for its status. See [Late].
const (
	lateFile    = "guard-late.json"
	lateVersion = 1
)

// A Late value summarizes incidents in which this host's writers were not blocked in time. In such an incident,
// the voters already considered this node's lease expired, so another node may have been accepting writes too.
type Late struct {
	Count int           `json:"count"`
	Worst time.Duration `json:"worst_ns"`
	Last  time.Time     `json:"last"`
}

// lateRecord is the content of guard-late.json.
type lateRecord struct {
	Version int `json:"version"`
	Late
}

// readLate reads from the data directory how often the guard process blocked writers too late. If the file is
// missing, it returns the zero value.
func readLate(dataDir string) (Late, error) {
	path := filepath.Join(dataDir, lateFile)
	var r lateRecord
	if err := durable.ReadJSON(path, lateVersion, &r); err != nil {
		return Late{}, fmt.Errorf("read the record of late fencing: %w", err)
	}
	if r.Count < 0 || r.Worst < 0 {
		return Late{}, fmt.Errorf("read %s: negative value", path)
	}
	return r.Late, nil
}

// addLate durably records that writers were blocked too late after a lease expired, and by how long. Writes
// must stop by the lease deadline plus a safety margin, so the delay counts from that time.
//
// It updates a file of statistics on such incidents. If that file is unreadable, the statistics start over.
func addLate(dataDir string, late time.Duration, at time.Time) error {
	was, _ := readLate(dataDir)
	r := lateRecord{Version: lateVersion, Late: Late{Count: was.Count + 1, Worst: max(was.Worst, late), Last: at.Round(0)}}
	if err := durable.WriteJSON(filepath.Join(dataDir, lateFile), r, 0o600); err != nil {
		return fmt.Errorf("record late fencing: %w", err)
	}
	return nil
}
