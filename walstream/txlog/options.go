package txlog

import (
	"cmp"
	"errors"
	"log/slog"
	"time"
)

// Options configure a log.
type Options struct {
	// SegmentSize is the number of bytes after which a new segment file is started. A segment can exceed it by
	// its last record. It also limits how much Open normally has to scan. The default is 64 MiB.
	SegmentSize int64
	// Logger receives reports of truncated tails and failed writes. By default nothing is logged.
	Logger *slog.Logger

	// Synced, if set, is called with the duration of each successful fsync of the active segment that a caller
	// of Sync requested. It must not block.
	Synced func(time.Duration)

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
	if o.fs == nil {
		o.fs = osDir(dir)
	}
	return o
}

// Errors that callers can test for with errors.Is.
var (
	// ErrGap means that the transaction does not start at the database's last position.
	ErrGap = errors.New("transaction does not follow the log's last")
	// ErrTruncated means that the transactions after the position are no longer in the log.
	ErrTruncated = errors.New("position is older than the log")
	// ErrNotOnLine means that the position is not in the database's history: the log never contained it, or
	// [Log.Void] has discarded it.
	ErrNotOnLine = errors.New("position is not in the log")
	// ErrFailed means that an fsync, or the rollback of a failed write, has failed. The state on disk is
	// unknown, so nothing can be appended until the log is reopened.
	ErrFailed = errors.New("log has failed")
	// ErrClosed means that the log has been closed.
	ErrClosed = errors.New("log is closed")
)
