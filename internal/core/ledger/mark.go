package ledger

import (
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/walstream"
)

// Mark is a position of the whole cluster. It covers the commits that a client may have seen.
type Mark struct {
	Epoch  walstream.Epoch `json:"epoch"`
	Number uint64          `json:"number"`
	// Ahead is set if the mark also covers transactions whose numbers its issuer did not know yet.
	Ahead bool `json:"-"`
	// Issuer identifies the follower that issued the mark, and is 0 for the primary. A follower accepts its own
	// marks without waiting, and changes this value whenever one of its replicas moves backwards.
	Issuer uint64 `json:"-"`
}

// Covers reports whether m's epoch and number are at least those of o.
func (m Mark) Covers(o Mark) bool {
	return m.Epoch > o.Epoch || m.Epoch == o.Epoch && m.Number >= o.Number
}

// namePrefix starts the name under which a mark appears among database positions. A scan of the database directory
// never yields such a name, and earlier versions treat it as an unknown database.
const namePrefix = ".all."

// Encode returns the mark in the form of a database's name and position. Of two marks with the same name, the one
// with the greater position covers the other.
func (m Mark) Encode() (name string, pos walstream.Position) {
	pos = walstream.Position{Epoch: m.Epoch, TXID: walstream.TXID(2 * m.Number)}
	if m.Ahead {
		pos.TXID++
	}
	return namePrefix + strconv.FormatUint(m.Issuer, 36), pos
}

// DecodeMark is the inverse of [Mark.Encode]. It returns false for the position of an ordinary database.
func DecodeMark(name string, pos walstream.Position) (Mark, bool) {
	text, ok := strings.CutPrefix(name, namePrefix)
	if !ok {
		return Mark{}, false
	}
	issuer, err := strconv.ParseUint(text, 36, 64)
	return Mark{Epoch: pos.Epoch, Number: uint64(pos.TXID / 2), Ahead: pos.TXID%2 == 1, Issuer: issuer}, err == nil
}
