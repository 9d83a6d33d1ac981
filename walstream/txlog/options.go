package txlog

import (
	"cmp"
	"errors"
	"log/slog"
	"time"
)

// Options configure a log.
type Options struct {
	// SegmentSize is how many bytes are appended to a segment file before a new one is started. A record is
	// never split, so a file can exceed this size. Open normally scans only the last segment, so a smaller size
	// makes Open faster. The default is 64 MiB. Segments are smaller if the disk has little free space.
	SegmentSize int64
	// Logger receives a report when Open truncates an incomplete write left by a crash, when a segment's index
	// (footer) cannot be written, and when the log fails (see [ErrFailed]). By default nothing is logged.
	Logger *slog.Logger

	// Synced, if set, receives the duration of each successful fsync of the newest segment file on behalf of
	// [Log.Sync]. Time spent syncing older, full segments is not included. The function must not block.
	Synced func(time.Duration)

	// WriteBehind, if set, reports whether appends may currently continue in memory while a write stalls, up to 16 MiB.
	// Readers see such transactions and Sync waits for them, but the death of the process loses them, as otherwise only
	// a power failure would. The function must not block.
	WriteBehind func() bool

	fs fileSystem // defaults to the real directory
}

func (o Options) withDefaults(dir string) Options {
	if o.SegmentSize <= 0 {
		o.SegmentSize = 64 << 20
	}
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Synced == nil {
		o.Synced = func(time.Duration) {}
	}
	if o.WriteBehind == nil {
		o.WriteBehind = func() bool { return false }
	}
	if o.fs == nil {
		o.fs = osDir(dir)
	}
	return o
}

// Errors that callers can test for with errors.Is.
var (
	// ErrGap means that the transaction does not start at the database's last position.
	ErrGap = errors.New("transaction does not follow the last one in the log")
	// ErrTruncated means that the requested position is older than the oldest one that the log still holds.
	ErrTruncated = errors.New("position is older than the log")
	// ErrNotOnTimeline means that the position is not in the database's history: the log never contained it, or
	// [Log.Void] has discarded it.
	ErrNotOnTimeline = errors.New("position is not in the log")
	// ErrFailed means that an fsync has failed, or that the log could not clean up after a failed or abandoned
	// write. The state on disk is unknown, so nothing can be appended until the log is reopened.
	ErrFailed = errors.New("log has failed")
	// ErrClosed means that the log has been closed.
	ErrClosed = errors.New("log is closed")
)
