package disk

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/internal/sys/backoff"
)

// completedWrites returns a value that changes whenever a device of the file system completes a write, for any
// process. Reads do not count, because they continue on a frozen file system. The value is constant if the kernel
// does not name the device, as with ZFS and overlays.
func completedWrites(s fileSystem) (counts string) {
	paths := []string{fmt.Sprintf("/sys/dev/block/%d:%d/stat", unix.Major(s.device), unix.Minor(s.device))}
	if s.btrfs { // its device number is anonymous, so use the devices of all such file systems
		paths, _ = filepath.Glob("/sys/fs/btrfs/*/devices/*/stat")
	}
	const sectorsWritten = 6 // the number of requests would include flushes, which a frozen file system still sends
	for _, path := range paths {
		text, _ := os.ReadFile(path)
		if fields := strings.Fields(string(text)); len(fields) > sectorsWritten {
			counts += fields[sectorsWritten] + " "
		}
	}
	return counts
}

// LogSynced records a successful fsync of the transaction log, which proves that the data directory's disk works.
func (d *Disks) LogSynced(took time.Duration) {
	d.OnSync(took)
	d.mu.Lock()
	defer d.mu.Unlock()
	d.logSynced = time.Now()
	if len(d.systems) > 0 && d.probes[d.systems[0].device] != nil {
		d.probes[d.systems[0].device].worked = d.logSynced
	}
}

// DataDirStalled watches the data directory's disk for the given period. It reports whether that disk has stalled a
// write, and is not the disk of path. The function blocked returns how long the write has waited.
//
// A disk that completes other writes is probably only busy, so it has until hangTimeout.
func (d *Disks) DataDirStalled(ctx context.Context, path string, period time.Duration, blocked func() time.Duration) bool {
	systems := d.measure(0)
	if len(systems) == 0 {
		backoff.Sleep(ctx, period)
		return false
	}
	var st unix.Stat_t
	data, before := systems[0], d.writes(systems[0])
	if !backoff.Sleep(ctx, period) {
		return false
	}
	limit := period
	if d.writes(data) != before {
		limit = hangTimeout
	}
	return blocked() >= limit && d.stat(path, &st) == nil && st.Dev != data.device
}
