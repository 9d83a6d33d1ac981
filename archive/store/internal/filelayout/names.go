package filelayout

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"strings"
	"syscall"
	"time"
)

// Private is the top-level directory for temporary files and locks.
const Private = "~lsnode"

const metaSuffix = "~meta"

// LargeDir is the number of entries at which a directory counts as large. Stores try to avoid rereading a
// large directory for every listing.
const LargeDir = 1000

// MetaName returns the name of an object's metadata file.
func MetaName(key string) string { return key + metaSuffix }

// A temporary file's name starts with its creation time in the format tempTime. A file older than tempAge
// is assumed to have been left by a crashed writer, and a later process removes it on its first write.
const (
	tempTime = "20060102T150405"
	tempAge  = 24 * time.Hour
)

// TempName returns a unique name for a temporary file or directory.
func TempName() string { return time.Now().UTC().Format(tempTime) + "-" + rand.Text() }

// Abandoned reports whether name came from [TempName] at least tempAge ago, in which case its writer is
// assumed to have crashed.
func Abandoned(name string) bool {
	began, _, _ := strings.Cut(name, "-")
	at, err := time.Parse(tempTime, began)
	return err == nil && time.Since(at) >= tempAge
}

// Absent reports whether err means that a file does not exist.
func Absent(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) }
