package layout

import (
	"errors"
	"fmt"
	"path"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/walstream"
)

// ErrName means that a key does not fit the archive layout.
var ErrName = errors.New("invalid archive object name")

// Level is a compaction level: 0 for raw segments, 1 to 3 for compacted segments by default, and 9 for
// snapshots.
type Level int

// The levels of the default policy. Readers accept any level from 0 to 9.
const (
	LevelRaw      Level = 0
	Level30s      Level = 1
	Level5m       Level = 2
	Level1h       Level = 3
	LevelSnapshot Level = 9
)

// Folder is the location of one epoch of one database in a store. It is comparable.
type Folder struct {
	// Key prefix: DATABASE/EPOCH, with the epoch as 16 hex digits. For a Litestream replica it is the replica's
	// root, which may be empty.
	Prefix    string
	Directory bool // If true, levels are named as in a file system ("ltx/0/") instead of as on S3 ("0000/").
}

// EpochFolder returns the folder of an epoch of a database.
func EpochFolder(database string, epoch walstream.Epoch, directory bool) Folder {
	return Folder{Prefix: database + "/" + epoch.String(), Directory: directory}
}

// Level returns the key prefix of a level, including the trailing "/".
func (f Folder) Level(l Level) string {
	if f.Directory {
		return path.Join(f.Prefix, "ltx", strconv.Itoa(int(l))) + "/"
	}
	return path.Join(f.Prefix, fmt.Sprintf("%04x", int(l))) + "/"
}

// Manifest returns the key of the epoch.json file in f.
func (f Folder) Manifest() string { return path.Join(f.Prefix, "epoch.json") }

// Segment identifies an object that holds the changes of transactions Min to Max or, in LevelSnapshot, the
// entire database after Max. It is comparable.
type Segment struct {
	Level    Level
	Min, Max walstream.TXID
}

// Key returns the key of a segment in the folder.
func (f Folder) Key(s Segment) string {
	return f.Level(s.Level) + s.Min.String() + "-" + s.Max.String() + ".ltx"
}

// ParseName parses the last element of a segment's key. It is the inverse of [Folder.Key]. Errors wrap
// [ErrName].
func ParseName(l Level, name string) (Segment, error) {
	base, ok := strings.CutSuffix(name, ".ltx")
	low, high, dash := strings.Cut(base, "-")
	if !ok || !dash {
		return Segment{}, fmt.Errorf("parse %q: %w", name, ErrName)
	}
	first, err := walstream.ParseTXID(low)
	if err != nil {
		return Segment{}, fmt.Errorf("parse %q: %w: %w", name, ErrName, err)
	}
	last, err := walstream.ParseTXID(high)
	if err != nil {
		return Segment{}, fmt.Errorf("parse %q: %w: %w", name, ErrName, err)
	}
	if first == 0 || first > last || l == LevelSnapshot && first != 1 {
		return Segment{}, fmt.Errorf("parse %q: %w: invalid transaction range", name, ErrName)
	}
	return Segment{Level: l, Min: first, Max: last}, nil
}

// IsSegment reports whether key names a segment of an epoch's folder in the S3 layout.
func IsSegment(key string) bool {
	dir, name := path.Split(key)
	folder, level := path.Split(strings.TrimSuffix(dir, "/"))
	l, err := strconv.ParseUint(level, 16, 8)
	if err != nil || Level(l) > LevelSnapshot {
		return false
	}
	database, epoch, err := ParseEpochFolder(folder)
	if err != nil {
		return false
	}
	segment, err := ParseName(Level(l), name)
	return err == nil && EpochFolder(database, epoch, false).Key(segment) == key
}

// ParseEpochFolder parses the key prefix of an epoch's folder, "DATABASE/EPOCH/", where EPOCH has 16 hex
// digits. Errors wrap [ErrName].
func ParseEpochFolder(key string) (database string, epoch walstream.Epoch, err error) {
	database, rest, _ := strings.Cut(strings.TrimSuffix(key, "/"), "/")
	epoch, err = walstream.ParseEpoch(rest)
	if err != nil || !walstream.ValidName(database) || epoch == 0 {
		return "", 0, fmt.Errorf("parse directory %q: %w", key, ErrName)
	}
	return database, epoch, nil
}
