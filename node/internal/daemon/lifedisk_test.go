package daemon

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/vdisk"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// lifeDisk records how much of a host's log segments and WALs is durable. lsnode syncs its other files as soon as it
// has written them, which takes no virtual time, so they survive a power failure unchanged.
type lifeDisk struct {
	boots  atomic.Uint64
	frozen atomic.Bool // the node is unwinding after a crash, so its syncs do not count
	// latency is the time.Duration of a log's fsync. It is usually zero, because virtual time would stand still if a
	// goroutine waited meanwhile for a mutex of the log.
	latency atomic.Int64

	mu     sync.Mutex
	synced map[string]extent // by path
}

// extent is the written part of a file that grows at its end.
type extent struct {
	salt sqlitefile.Salt // of a WAL, which starts again when the salt changes
	end  int64
}

var lifeDisks sync.Map // from a host's directory to its *lifeDisk

func init() {
	vdisk.Of = func(path string) vdisk.Disk {
		for dir := path; len(dir) > 1; dir = filepath.Dir(dir) {
			if d, ok := lifeDisks.Load(dir); ok {
				return d.(*lifeDisk)
			}
		}
		return nil
	}
}

func mountDisk(t *testing.T, dir string) *lifeDisk {
	d := &lifeDisk{synced: map[string]extent{}}
	lifeDisks.Store(dir, d)
	t.Cleanup(func() { lifeDisks.Delete(dir) })
	return d
}

func isWAL(path string) bool     { return strings.HasSuffix(path, "-wal") }
func isSegment(path string) bool { return filepath.Base(filepath.Dir(path)) == "log" }

// BootID implements vdisk.Disk.
func (d *lifeDisk) BootID() string { return fmt.Sprintf("%032x", d.boots.Load()+1) }

// Syncing implements vdisk.Disk.
func (d *lifeDisk) Syncing(f *os.File) {
	path := f.Name()
	d.mu.Lock()
	covered := d.synced[path]
	d.mu.Unlock()
	if isWAL(path) {
		covered = walExtent(f)
	} else if info, err := f.Stat(); err == nil && isSegment(path) {
		covered = segmentExtent(f, min(covered.end, info.Size()))
		time.Sleep(time.Duration(d.latency.Load()))
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.frozen.Load() {
		d.synced[path] = covered
	}
}

// walExtent returns the part of a WAL that was written since its last restart.
func walExtent(wal io.ReaderAt) extent {
	b := make([]byte, sqlitefile.WALHeaderSize)
	n, _ := wal.ReadAt(b, 0)
	h, err := sqlitefile.ParseWALHeader(b[:n])
	if err != nil {
		return extent{}
	}
	for frame := uint32(1); ; frame++ {
		offset := sqlitefile.FrameOffset(frame, h.PageSize)
		if n, _ := wal.ReadAt(b, offset); n < len(b) || sqlitefile.ParseFrameHeader(b).Salt != h.Salt {
			return extent{h.Salt, offset}
		}
	}
}

// segmentExtent returns the part of a log segment before its preallocated zeros, which start at or after from.
func segmentExtent(segment io.ReaderAt, from int64) extent {
	for b := make([]byte, 8<<10); ; { // no record has that many zeros in a row
		n, _ := segment.ReadAt(b, from)
		if n = len(bytes.TrimRight(b[:n], "\x00")); n == 0 {
			return extent{end: from}
		}
		from += int64(n)
	}
}

// checkpointedEnd returns the end of the WAL frames that a checkpoint has copied or may have copied. SQLite syncs them
// first, without calling vdisk.
func checkpointedEnd(wal, shm []byte) int64 {
	const backfill, backfillAttempted = 96, 128 // offsets in the -shm file
	h, err := sqlitefile.ParseWALHeader(wal)
	if err != nil || len(shm) < backfillAttempted+4 {
		return int64(len(wal))
	}
	frames := max(binary.NativeEndian.Uint32(shm[backfill:]), binary.NativeEndian.Uint32(shm[backfillAttempted:]))
	return sqlitefile.FrameOffset(frames+1, h.PageSize)
}

// discardUnsynced cuts each log segment and WAL of an image at a random point of its unsynced part, most often at the
// start. It returns the number of bytes lost, by path.
func (d *lifeDisk) discardUnsynced(image diskImage, r *rand.Rand) map[string]int64 {
	d.mu.Lock()
	defer d.mu.Unlock()
	lost := map[string]int64{}
	for _, path := range slices.Sorted(maps.Keys(image)) {
		content, kept := image[path], d.synced[path]
		var written extent
		switch {
		case isWAL(path):
			if written = walExtent(bytes.NewReader(content)); kept.salt != written.salt {
				kept = extent{salt: written.salt}
			}
			kept.end = max(kept.end, checkpointedEnd(content, image[strings.TrimSuffix(path, "wal")+"shm"]))
		case isSegment(path):
			written = segmentExtent(bytes.NewReader(content), 0)
		}
		if kept.end >= written.end {
			continue
		}
		if r.IntN(3) == 0 {
			kept.end += r.Int64N(written.end - kept.end + 1)
		}
		clear(content[kept.end:min(written.end, int64(len(content)))])
		d.synced[path], lost[path] = kept, written.end-kept.end
	}
	return lost
}

// losePower crashes a host's node if it has one, discards unsynced writes, and changes the boot ID.
func (h *lifeHost) losePower(r *rand.Rand) {
	l := h.life
	if h.process != nil && !h.process.crashed.Load() {
		h.crash(true)
	}
	var image diskImage
	if h.process != nil {
		image = h.process.disk // restored when the node has exited
	} else {
		var err error
		image, err = readDisk(h.dir)
		testenv.Must(l.t, err)
		defer func() { testenv.Must(l.t, image.restore(h.dir)) }()
	}
	h.disk.boots.Add(1)
	lost := h.disk.discardUnsynced(image, r)
	l.note("%s loses power, and these unsynced bytes: %s", h, strings.ReplaceAll(fmt.Sprint(lost), h.dir+"/", ""))
	h.logCut = h.logCut || slices.ContainsFunc(slices.Collect(maps.Keys(lost)), isSegment)
	for _, d := range l.databases {
		if path := h.path(d.name); lost[path+"-wal"] > 0 && image[path] != nil {
			l.rewind(d, h, image[path], image[path+"-wal"])
		}
	}
}

// rewind tells the oracle that a power failure has shortened a host's WAL. The applications use synchronous=NORMAL, so
// the file can go back, and the host's own last commits may be in no file that it could quarantine.
func (l *life) rewind(d *lifeDatabase, h *lifeHost, main, wal []byte) {
	dir, err := os.MkdirTemp(l.dir, "rewound")
	testenv.Must(l.t, err)
	path := filepath.Join(dir, "copy.db")
	testenv.Must(l.t, diskImage{path: main, path + "-wal": wal}.restore(dir))
	db := l.connect(path, "ro")
	defer db.Close()
	at := l.read(d, db, h)
	if at == nil || d.seen[h] == nil {
		delete(d.seen, h)
		return
	}
	for c := d.seen[h]; !at.includes(c); c = c.parent {
		c.destroyed = c.destroyed || c.host == h
	}
	d.seen[h] = at
}
