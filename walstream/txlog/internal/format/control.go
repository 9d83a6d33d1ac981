package format

import (
	"bytes"
	"fmt"
	"hash/crc32"

	"github.com/lsnode/lsnode/walstream"
)

// A control frame holds the log's own metadata and is stored between transaction records. Its layout, with byte
// offsets, is:
//
//	 0        4    5    6      8           12                  16
//	┌────────┬────┬────┬──────┬───────────┬───────────────────┬──────┐
//	│ "LSLC" │ver.│type│ zero │ body len  │CRC of 0–11 + body │ body │
//	└────────┴────┴────┴──────┴───────────┴───────────────────┴──────┘
const (
	controlMagic   = "LSLC"
	controlVersion = 1
	controlHeader  = 16
	maxControlBody = 1024

	// KindMark is a frame that records the location up to which the log is durable. Recovery treats a bad
	// record before that location as corruption, and a bad record after it as an incomplete write left by a
	// crash.
	KindMark = 1
	// KindVoid is a frame that discards one database's most recent records, from a given log location onward.
	KindVoid = 2
	// KindRoster is a frame that repeats one database's latest transaction header at the start of a segment.
	// The database's position thus stays known after older segments are deleted.
	KindRoster = 3

	// MarkSize is the encoded length in bytes of a [KindMark] frame. Such a frame is a metadata entry in the
	// transaction log that records how much of that log is on disk.
	MarkSize = controlHeader + 16
)

func appendControl(b []byte, kind byte, body []byte) []byte {
	start := len(b)
	b = append(b, controlMagic...)
	b = append(b, controlVersion, kind, 0, 0)
	b = be.AppendUint32(b, uint32(len(body)))
	sum := crc32.Update(crc32.Checksum(b[start:], castagnoli), castagnoli, body)
	b = be.AppendUint32(b, sum)
	return append(b, body...)
}

// IsControl reports whether b starts with a control frame (the log's own metadata) rather than a transaction
// record.
func IsControl(b []byte) bool { return len(b) >= 4 && string(b[:4]) == controlMagic }

// ControlSize returns the length of the control frame at the start of b.
func ControlSize(b []byte) (int, error) {
	if len(b) < controlHeader {
		return 0, fmt.Errorf("control frame: %w", walstream.ErrTorn)
	}
	n := be.Uint32(b[8:])
	if string(b[:4]) != controlMagic || n > maxControlBody {
		return 0, fmt.Errorf("control frame: %w", walstream.ErrCorrupt)
	}
	return controlHeader + int(n), nil
}

// ParseControl verifies that b is exactly one control frame, and returns its kind and body.
func ParseControl(b []byte) (kind byte, body []byte, err error) {
	n, err := ControlSize(b)
	switch {
	case err != nil:
		return 0, nil, err
	case n > len(b):
		return 0, nil, fmt.Errorf("control frame: %w", walstream.ErrTorn)
	case n < len(b):
		return 0, nil, fmt.Errorf("control frame: %w: too long", walstream.ErrCorrupt)
	}
	body = b[controlHeader:]
	if crc32.Update(crc32.Checksum(b[:12], castagnoli), castagnoli, body) != be.Uint32(b[12:]) {
		return 0, nil, fmt.Errorf("control frame: %w: checksum mismatch", walstream.ErrCorrupt)
	}
	if b[4] != controlVersion || b[5] == 0 || b[5] > KindRoster {
		return 0, nil,
			fmt.Errorf("control frame: %w: %d, type %d (supported up to %d, with types up to %d); upgrade this node",
				walstream.ErrVersion, b[4], b[5], controlVersion, KindRoster)
	}
	return b[5], body, nil
}

// AppendMark appends a mark frame, which records that the log is durable up to the given location.
func AppendMark(b []byte, durable Location) []byte {
	return appendControl(b, KindMark, appendLocation(make([]byte, 0, MarkSize-controlHeader), durable))
}

// ParseMark parses the body of a [KindMark] frame and returns the location up to which the log was durable. It
// returns false if the body is malformed.
func ParseMark(body []byte) (durable Location, ok bool) {
	if len(body) != MarkSize-controlHeader {
		return Location{}, false
	}
	return parseLocation(body), true
}

// MarkBeyond reports whether b contains proof that the log was durable past the given location. The proof is a
// valid durability marker ([KindMark]) that names a later location. MarkBeyond searches at every byte offset,
// so b may be partly damaged.
func MarkBeyond(b []byte, at Location) bool {
	for {
		i := bytes.Index(b, []byte(controlMagic))
		if i < 0 {
			return false
		}
		b = b[i:]
		if len(b) >= MarkSize {
			kind, body, err := ParseControl(b[:MarkSize])
			if err == nil && kind == KindMark && at.Before(parseLocation(body)) {
				return true
			}
		}
		b = b[1:]
	}
}

// AppendRoster appends a [KindRoster] frame, which holds the header of one database's latest transaction. A new
// segment file starts with these frames, so that each database's position stays known after older files are
// deleted.
func AppendRoster(b []byte, last *walstream.Header) []byte {
	return appendControl(b, KindRoster, appendOptionalHeader(nil, last))
}

// ParseRoster decodes the body of a [KindRoster] frame. Such a frame holds the header of a database's latest
// transaction, repeated at the start of a segment. The boolean result is false if the body is malformed.
func ParseRoster(body []byte) (last walstream.Header, ok bool) {
	last, rest, err := parseOptionalHeader(body)
	return last, err == nil && len(rest) == 0 && last.Kind != 0
}

func parseLocation(b []byte) Location {
	return Location{be.Uint64(b), int64(be.Uint64(b[8:]))}
}

// Void is the content of a [KindVoid] frame, which discards the newest transactions of one database.
type Void struct {
	Database string
	From     Location // location of the first discarded record
	// Last is the header of the database's newest log entry that is not discarded. Its Kind is 0 if no entry
	// remains or the header is unknown.
	Last   walstream.Header
	Forget bool // discard the database's entire log
}

// AppendVoid appends to b a [KindVoid] frame, which discards the transactions that v describes.
func AppendVoid(b []byte, v *Void) []byte {
	flags := byte(0)
	if v.Forget {
		flags = 1
	}
	body := append(appendLocation(nil, v.From), flags, byte(len(v.Database)))
	body = append(body, v.Database...)
	body = appendOptionalHeader(body, &v.Last)
	return appendControl(b, KindVoid, body)
}

// ParseVoid parses the body of a [KindVoid] frame, which discards the newest transactions of one database.
func ParseVoid(b []byte) (*Void, error) {
	if len(b) < 18 || len(b) < 18+int(b[17]) || b[16] > 1 {
		return nil, fmt.Errorf("void frame: %w", walstream.ErrCorrupt)
	}
	v := &Void{From: parseLocation(b), Forget: b[16] == 1, Database: string(b[18 : 18+int(b[17])])}
	last, rest, err := parseOptionalHeader(b[18+int(b[17]):])
	if err != nil || len(rest) > 0 || !walstream.ValidName(v.Database) {
		return nil, fmt.Errorf("void frame: %w", walstream.ErrCorrupt)
	}
	v.Last = last
	return v, nil
}

// appendOptionalHeader appends a length-prefixed header. A header with Kind 0 is encoded as just a zero
// length.
func appendOptionalHeader(b []byte, h *walstream.Header) []byte {
	if h.Kind == 0 {
		return be.AppendUint16(b, 0)
	}
	at := len(b)
	b = walstream.AppendHeader(append(b, 0, 0), h)
	be.PutUint16(b[at:], uint16(len(b)-at-2))
	return b
}

func parseOptionalHeader(b []byte) (h walstream.Header, rest []byte, err error) {
	if len(b) < 2 || len(b) < 2+int(be.Uint16(b)) {
		return h, nil, walstream.ErrCorrupt
	}
	n := 2 + int(be.Uint16(b))
	if n > 2 {
		h, err = walstream.ParseHeader(b[2:n])
	}
	return h, b[n:], err
}
