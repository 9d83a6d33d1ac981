package engine

// #include <stdint.h>
// void register_vfs(void);
import "C"

import (
	"math"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/space"
)

var registerVFS = sync.OnceFunc(func() { C.register_vfs() })

// tempBytes is the size of all temporary files of this process.
var tempBytes atomic.Int64

// tempFits reports whether temporary files may grow by n bytes. The node chooses their directory.
func tempFits(n int64) bool {
	dir, used := os.Getenv("SQLITE_TMPDIR"), tempBytes.Load()
	return unix.Access(dir, unix.W_OK|unix.X_OK) == nil && used+n <= space.Limit(dir, used, math.MaxInt64)
}

// growTemp adds n to tempBytes, or returns 0 if the bytes do not fit.
//
//export growTemp
func growTemp(n C.int64_t) C.int {
	if n > 0 && !tempFits(int64(n)) {
		return 0
	}
	tempBytes.Add(int64(n))
	return 1
}
