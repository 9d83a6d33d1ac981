//go:build !linux

package dir

import "os"

// unlockAndClose only closes f, because files are locked only on Linux.
func unlockAndClose(f *os.File) error { return f.Close() }
