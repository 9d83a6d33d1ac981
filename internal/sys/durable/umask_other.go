//go:build !unix

package durable

import "io/fs"

// umask returns 0, because this platform has no file mode creation mask.
func umask() fs.FileMode { return 0 }
