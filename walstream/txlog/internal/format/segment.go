package format

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"hash/crc32"

	"github.com/lsnode/lsnode/walstream"
)

// Location is an address in the log: a segment number and an offset in that segment's file. Locations
// increase as the log grows. The zero value precedes every valid location.
type Location struct {
	Seg uint64
	Off int64
}

// Compare returns -1, 0 or +1 as a is before, equal to or after b.
func (a Location) Compare(b Location) int {
	if c := cmp.Compare(a.Seg, b.Seg); c != 0 {
		return c
	}
	return cmp.Compare(a.Off, b.Off)
}

// Before reports whether a precedes b in the log.
func (a Location) Before(b Location) bool { return a.Compare(b) < 0 }

// A segment file has these parts, in order:
//
//   - a header
//   - one roster frame per database, which gives that database's position at the start of the segment
//   - transaction records, mixed with frames that hold the log's own metadata
//   - in a full segment, an index called the footer (see [AppendFooter])
//
// All integers are big-endian and all CRCs are CRC-32C. The header is:
//
//	0           8        12       16         24               32        36
//	┌───────────┬────────┬────────┬──────────┬────────────────┬─────────┐
//	│ "LSNODLOG"│version │ rosters│ number   │ end of records │CRC of   │
//	│           │        │        │          │ of the previous│ 0–31    │
//	└───────────┴────────┴────────┴──────────┴────────────────┴─────────┘
//
// Crash recovery uses two of these fields. If the file has fewer roster frames than the "rosters" field says,
// the segment was not created completely. The offset at which the previous segment's records end shows whether
// damage in that segment has hit records or just the footer.
const (
	segmentMagic   = "LSNODLOG"
	segmentVersion = 1
	// HeadSize is the length of a segment's header.
	HeadSize = 36
)

var (
	castagnoli = crc32.MakeTable(crc32.Castagnoli)
	be         = binary.BigEndian
)

// Head is a segment's header.
type Head struct {
	No uint64
	// Rosters is the number of [KindRoster] frames after the header. Each gives one database's position at the
	// start of the segment.
	Rosters uint32
	PrevEnd int64 // offset at which the previous segment's records end
}

// AppendHead appends a segment's header.
func AppendHead(b []byte, h Head) []byte {
	start := len(b)
	b = append(b, segmentMagic...)
	b = be.AppendUint32(b, segmentVersion)
	b = be.AppendUint32(b, h.Rosters)
	b = be.AppendUint64(b, h.No)
	b = be.AppendUint64(b, uint64(h.PrevEnd))
	return be.AppendUint32(b, crc32.Checksum(b[start:], castagnoli))
}

// ParseHead reads a segment's header.
func ParseHead(b []byte) (Head, error) {
	switch {
	case len(b) < HeadSize:
		return Head{}, fmt.Errorf("segment header: %w", walstream.ErrTorn)
	case string(b[:8]) != segmentMagic, crc32.Checksum(b[:32], castagnoli) != be.Uint32(b[32:]):
		return Head{}, fmt.Errorf("segment header: %w", walstream.ErrCorrupt)
	case be.Uint32(b[8:]) != segmentVersion:
		return Head{}, fmt.Errorf("segment header: %w: %d (supported up to %d); upgrade this node", walstream.ErrVersion,
			be.Uint32(b[8:]), segmentVersion)
	}
	h := Head{be.Uint64(b[16:]), be.Uint32(b[12:]), int64(be.Uint64(b[24:]))}
	if h.PrevEnd < 0 {
		return Head{}, fmt.Errorf("segment header: %w", walstream.ErrCorrupt)
	}
	return h, nil
}
