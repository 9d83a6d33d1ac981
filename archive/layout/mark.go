package layout

import (
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// MarkKind says what happened to a database.
type MarkKind string

// The kinds of marks.
const (
	Registered   MarkKind = "registered"   // the name is in use again
	Unregistered MarkKind = "unregistered" // the database is no longer replicated, and its objects stay
	Deleted      MarkKind = "deleted"      // the incarnation has ended, and its objects expire
)

// Mark records a change of a database's registration. It is an object beside the database's epoch folders. Its
// key holds all of its information, so the listing that finds the epochs also reads the marks, even without a
// decryption key. Versions that do not know marks ignore them.
type Mark struct {
	Seq  uint32 // orders the marks of one database in one destination
	Kind MarkKind
	// At is the epoch of the change and the database's last TXID then. It has no checksum.
	At      walstream.Position
	Written time.Time // modification time in the store; not part of the key
}

// Key returns the key of the mark.
func (m Mark) Key(database string) string {
	return fmt.Sprintf("%s/mark-%08x-%s-%s-%s", database, m.Seq, m.Kind, m.At.Epoch, m.At.TXID)
}

// ParseMark is the inverse of [Mark.Key]. It returns false for any other key.
func ParseMark(key string) (m Mark, ok bool) {
	parts := strings.Split(path.Base(key), "-")
	if len(parts) != 5 {
		return Mark{}, false
	}
	// A part that does not parse yields a different key below.
	seq, _ := strconv.ParseUint(parts[1], 16, 32)
	m.Seq, m.Kind = uint32(seq), MarkKind(parts[2])
	m.At.Epoch, _ = walstream.ParseEpoch(parts[3])
	m.At.TXID, _ = walstream.ParseTXID(parts[4])
	return m, m.Key(path.Dir(key)) == key && slices.Contains([]MarkKind{Registered, Unregistered, Deleted}, m.Kind)
}

// Marks holds the marks of one database, in the order of their keys.
type Marks []Mark

// Last returns the newest mark. A database without marks counts as registered. If a deposed primary and its
// successor have written marks with the same number, the successor's counts.
func (all Marks) Last() Mark {
	last := Mark{Kind: Registered}
	for _, m := range all {
		if m.Seq > last.Seq || m.At.Epoch > last.At.Epoch {
			last = m
		}
	}
	return last
}

// Incarnations returns the incarnations that the marks delimit, oldest first. The last one is not deleted, and may
// have no objects.
func (all Marks) Incarnations() []Incarnation {
	deleted := slices.DeleteFunc(slices.Clone(all), func(m Mark) bool { return m.Kind != Deleted })
	slices.SortStableFunc(deleted, func(a, b Mark) int { return a.At.Compare(b.At) })
	list := []Incarnation{{}}
	for _, m := range deleted {
		if last := &list[len(list)-1]; m.At.Compare(last.After) > 0 {
			last.Until, last.Deleted = m.At, m.Written
			list = append(list, Incarnation{After: m.At})
		}
	}
	return list
}

// Newest returns the last of [Marks.Incarnations].
func (all Marks) Newest() Incarnation {
	list := all.Incarnations()
	return list[len(list)-1]
}

// Incarnation is one of the databases that have had the same name, from its creation to its deletion. Positions
// continue from one incarnation to the next, so each owns a range of them, and every object belongs to exactly one.
// The folder of the epoch in which a name was deleted and reused holds objects of both. The zero value covers all
// positions.
type Incarnation struct {
	After   walstream.Position // where the previous incarnation ended; zero for the first
	Until   walstream.Position // where this one ended; zero unless it was deleted
	Deleted time.Time          // when the archive recorded the deletion
}

// ID identifies the incarnation among those of its name. It is the TXID of its first transaction.
func (i Incarnation) ID() walstream.TXID { return i.After.TXID + 1 }

// Contains reports whether a transaction belongs to the incarnation. For an object, pass the epoch of its folder and
// its last TXID.
func (i Incarnation) Contains(epoch walstream.Epoch, txid walstream.TXID) bool {
	p := walstream.Position{Epoch: epoch, TXID: txid}
	return p.Compare(i.After) > 0 && (i.Until.IsZero() || p.Compare(i.Until) <= 0)
}

// Spans reports whether the folder of an epoch can hold objects of the incarnation.
func (i Incarnation) Spans(epoch walstream.Epoch) bool {
	return epoch >= i.After.Epoch && (i.Until.IsZero() || epoch <= i.Until.Epoch)
}

// Shares reports whether the folder of an epoch can also hold objects of another incarnation.
func (i Incarnation) Shares(epoch walstream.Epoch) bool {
	return epoch != 0 && (epoch == i.After.Epoch || epoch == i.Until.Epoch)
}
