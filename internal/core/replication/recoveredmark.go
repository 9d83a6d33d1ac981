package replication

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/lsnode/lsnode/internal/sys/durable"
)

// recoveredMark is an empty file in the data directory. It exists from "lsnode recover" until the node starts without
// --nonvoter. Meanwhile that flag is a leftover, and causes no handover: the operator has chosen this node as primary.
const recoveredMark = "recovered"

// markRecovered durably creates the recoveredMark.
func markRecovered(dataDir string) error {
	if err := durable.Replace(filepath.Join(dataDir, recoveredMark), nil); err != nil {
		return fmt.Errorf("record the recovery: %w", err)
	}
	return nil
}

// SettleRecovered reports whether a starting node's --nonvoter is left over from before a recovery. Without that flag, it
// removes the recoveredMark.
func SettleRecovered(dataDir string, nonvoter bool) (leftOver bool, err error) {
	path := filepath.Join(dataDir, recoveredMark)
	switch _, err := os.Lstat(path); {
	case errors.Is(err, fs.ErrNotExist):
		return false, nil
	case err != nil:
		return false, fmt.Errorf("check for a recovery: %w", err)
	case nonvoter:
		return true, nil
	}
	return false, durable.Remove(path)
}
