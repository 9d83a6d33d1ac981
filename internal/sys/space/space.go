// Package space decides how much of a disk lsnode's own files may use.
//
// History, which lsnode can shorten, leaves at least as much space free as it uses; see [Limit]. A copy, which is
// useless unless complete, starts only if it fits; see [Check]. If the free space is unknown, nothing is restricted.
package space

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

const (
	megabyte = 1 << 20
	// A copy leaves a sixteenth of its size free, within these bounds.
	minMargin, maxMargin = megabyte, 64 * megabyte
)

// Free returns the available bytes on the file system that holds path, or would hold it. It returns false if they
// are unknown.
func Free(path string) (bytes int64, known bool) {
	for {
		bytes, err := available(path)
		if !errors.Is(err, fs.ErrNotExist) || path == filepath.Dir(path) {
			return bytes, err == nil
		}
		path = filepath.Dir(path)
	}
}

// room is like Free, but also respects a Btrfs quota. Its accounting lags, so it only sizes logs and refuses nothing.
func room(dir string) (bytes int64, known bool) {
	bytes, known = Free(dir)
	if left, limited := quotaLeft(dir); limited {
		bytes = min(bytes, left)
	}
	return bytes, known
}

// Full reports whether err means that a disk or a quota is full.
func Full(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// Limit returns the size to which a log in dir should be trimmed, given its present size and its configured limit.
func Limit(dir string, used, configured int64) int64 {
	if free, known := room(dir); known {
		return min(configured, (used+free)/2)
	}
	return configured
}

// MinSegment is the size below which free space does not end a log's segment file.
const MinSegment = megabyte

// Segment returns the size at which a log in dir should start a new segment file. A log is trimmed by whole files, so
// they must be small compared with the free space.
func Segment(dir string, configured int64) int64 {
	if free, known := room(dir); known {
		return min(configured, max(free/8, MinSegment))
	}
	return configured
}

// NearTrim reports whether a reader that is the given number of bytes behind the end of a log in dir should catch up,
// because the log may soon be trimmed that far for lack of space.
func NearTrim(dir string, behind int64) bool {
	return behind > MinSegment && behind > Segment(dir, behind)
}

// Check returns an error that wraps [syscall.ENOSPC] unless the given number of bytes fits into dir with a margin.
func Check(dir string, bytes int64) error {
	needed := bytes + min(max(bytes/16, minMargin), maxMargin)
	if free, known := Free(dir); known && free < needed {
		return &shortage{dir, needed, free}
	}
	return nil
}

// CheckWrite is like [Check] for one write to a file. Before it fails, it syncs the file, because a compressing file
// system counts unwritten data at its full size.
func CheckWrite(file *os.File, bytes int64) error {
	dir := filepath.Dir(file.Name())
	if Check(dir, bytes) == nil {
		return nil
	}
	if Compresses(dir) {
		if err := file.Sync(); err != nil {
			return err
		}
	}
	return Check(dir, bytes)
}

type shortage struct {
	dir          string
	needed, free int64
}

func (s *shortage) Error() string {
	return fmt.Sprintf("not enough disk space: %s needs %d MB, but has %d MB free; free some space there", s.dir,
		(s.needed+megabyte-1)/megabyte, s.free/megabyte)
}

func (s *shortage) Unwrap() error { return syscall.ENOSPC }
