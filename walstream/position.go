package walstream

import (
	"cmp"
	"encoding/base32"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path"
	"slices"
	"strconv"
	"strings"
)

// TXID is a transaction ID. It numbers the commits of a database consecutively from 1, and the numbering
// continues across epochs. Zero means "none".
type TXID uint64

// String returns 16 hex digits, so that lexical order matches numeric order.
func (t TXID) String() string { return fmt.Sprintf("%016x", uint64(t)) }

// ParseTXID is the inverse of [TXID.String].
func ParseTXID(s string) (TXID, error) {
	n, err := parseHex16(s)
	return TXID(n), err
}

// MarshalText returns [TXID.String].
func (t TXID) MarshalText() ([]byte, error) { return []byte(t.String()), nil }

// UnmarshalText is the inverse of [TXID.MarshalText].
func (t *TXID) UnmarshalText(text []byte) (err error) {
	*t, err = ParseTXID(string(text))
	return err
}

// Epoch is the number of a primary's term of office. Each new primary of a cluster gets a higher one. Zero
// means "none".
type Epoch uint64

// String returns 16 hex digits, so that lexical order matches numeric order.
func (e Epoch) String() string { return fmt.Sprintf("%016x", uint64(e)) }

// ParseEpoch is the inverse of [Epoch.String].
func ParseEpoch(s string) (Epoch, error) {
	n, err := parseHex16(s)
	return Epoch(n), err
}

// MarshalText returns [Epoch.String].
func (e Epoch) MarshalText() ([]byte, error) { return []byte(e.String()), nil }

// UnmarshalText is the inverse of [Epoch.MarshalText].
func (e *Epoch) UnmarshalText(text []byte) (err error) {
	*e, err = ParseEpoch(string(text))
	return err
}

// Checksum is the checksum of one page, or the XOR of the checksums of all pages of a database. As in
// Litestream's LTX file format, a page's checksum is a CRC-64/ISO. The highest bit is always set, except in the
// zero value, which means "none".
//
// Page 1 is checksummed with byte 18 (SQLite's write version) set to 2, because lsnode changes that byte to
// make a replica read-only. The page that holds SQLite's lock bytes is left out.
type Checksum uint64

// ChecksumFlag is the bit that is set in every computed checksum, so that zero can mean "no checksum".
const ChecksumFlag Checksum = 1 << 63

// String returns 16 hex digits.
func (c Checksum) String() string { return fmt.Sprintf("%016x", uint64(c)) }

// ParseChecksum is the inverse of [Checksum.String].
func ParseChecksum(s string) (Checksum, error) {
	n, err := parseHex16(s)
	return Checksum(n), err
}

// MarshalText returns [Checksum.String].
func (c Checksum) MarshalText() ([]byte, error) { return []byte(c.String()), nil }

// UnmarshalText is the inverse of [Checksum.MarshalText].
func (c *Checksum) UnmarshalText(text []byte) (err error) {
	*c, err = ParseChecksum(string(text))
	return err
}

// XOR adds the checksum of one page to the database checksum c, or removes it if it is already included.
func (c Checksum) XOR(page Checksum) Checksum { return ChecksumFlag | (c ^ page) }

// Position identifies a point in a database's history. It consists of an epoch, the ID of the last commit, and
// the checksum of the database after that commit. Positions can be compared with ==. The zero value precedes
// all transactions.
type Position struct {
	Epoch    Epoch
	TXID     TXID
	Checksum Checksum
}

// IsZero reports whether p is the zero Position.
func (p Position) IsZero() bool { return p == Position{} }

// Compare orders positions by epoch and then by TXID, ignoring the checksum. It returns -1, 0 or +1.
func (p Position) Compare(q Position) int {
	if c := cmp.Compare(p.Epoch, q.Epoch); c != 0 {
		return c
	}
	return cmp.Compare(p.TXID, q.TXID)
}

// String returns "EPOCH/TXID/CHECKSUM", each as 16 hex digits.
func (p Position) String() string {
	return p.Epoch.String() + "/" + p.TXID.String() + "/" + p.Checksum.String()
}

// MarshalText returns [Position.String], so that positions are readable in logs and JSON.
func (p Position) MarshalText() ([]byte, error) { return []byte(p.String()), nil }

// UnmarshalText is the inverse of [Position.MarshalText].
func (p *Position) UnmarshalText(text []byte) (err error) {
	*p, err = ParsePosition(string(text))
	return err
}

// ParsePosition is the inverse of [Position.String].
func ParsePosition(s string) (Position, error) {
	parts := strings.Split(s, "/")
	if len(parts) != 3 {
		return Position{}, fmt.Errorf("parse position %q: not of the form EPOCH/TXID/CHECKSUM", s)
	}
	var n [3]uint64
	for i, part := range parts {
		v, err := parseHex16(part)
		if err != nil {
			return Position{}, fmt.Errorf("parse position %q: %w", s, err)
		}
		n[i] = v
	}
	return Position{Epoch(n[0]), TXID(n[1]), Checksum(n[2])}, nil
}

// CommitsBetween returns the number of commits from the first position to the second. It returns 0 unless the
// second position has a higher TXID. Both positions must belong to the same history of the database.
func CommitsBetween(from, to Position) uint64 {
	if to.TXID <= from.TXID {
		return 0
	}
	return uint64(to.TXID - from.TXID)
}

// ErrBookmark is wrapped by the error of [ParseBookmark] for text that is not a valid bookmark.
var ErrBookmark = errors.New("not a bookmark")

const bookmarkPrefix = "lsb1-"

// bookmarkEncoding is base32hex in lower case.
var bookmarkEncoding = base32.NewEncoding("0123456789abcdefghijklmnopqrstuv").WithPadding(base32.NoPadding)

// Bookmark encodes the position as an opaque token, which an application can pass to another node to read
// its own writes there. The token includes a CRC, so that a truncated or mistyped one is rejected.
func (p Position) Bookmark() string {
	b := AppendPosition(make([]byte, 0, 28), p)
	b = binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
	return string(bookmarkEncoding.AppendEncode(append(make([]byte, 0, 64), bookmarkPrefix...), b))
}

// ParseBookmark is the inverse of [Position.Bookmark]. It is case-insensitive.
func ParseBookmark(s string) (Position, error) {
	text, ok := strings.CutPrefix(strings.ToLower(s), bookmarkPrefix)
	if !ok {
		return Position{}, fmt.Errorf("parse %q: %w: it must begin with %q", s, ErrBookmark, bookmarkPrefix)
	}
	b, err := bookmarkEncoding.DecodeString(text)
	if err != nil || len(b) != 28 {
		return Position{}, fmt.Errorf("parse %q: %w: invalid length or characters", s, ErrBookmark)
	}
	if crc32.Checksum(b[:24], castagnoli) != binary.BigEndian.Uint32(b[24:]) {
		return Position{}, fmt.Errorf("parse %q: %w: checksum mismatch", s, ErrBookmark)
	}
	return DecodePosition(b), nil
}

const nameCharacters = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-"

// ValidName reports whether name is a valid database name: 1 to 64 ASCII letters, digits, dots, underscores
// and hyphens, other than "." and "..".
func ValidName(name string) bool {
	return 1 <= len(name) && len(name) <= 64 && strings.TrimLeft(name, nameCharacters) == "" && name != "." && name != ".."
}

// NameFits reports whether a database name matches any of the patterns, which use the syntax of
// [path.Match].
func NameFits(name string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		fits, _ := path.Match(pattern, name) // patterns are validated when the configuration is read
		return fits
	})
}

func parseHex16(s string) (uint64, error) {
	n, err := strconv.ParseUint(s, 16, 64)
	if err != nil || len(s) != 16 {
		return 0, fmt.Errorf("parse %q: expected 16 hex digits", s)
	}
	return n, nil
}
