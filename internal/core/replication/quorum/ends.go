package quorum

import (
	"encoding/binary"
	"hash/fnv"
	"sync"
	"sync/atomic"

	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/txlog"
)

// digest hashes the positions of all databases into one number, independent of iteration order.
func digest(positions map[string]walstream.Position) uint64 {
	var sum uint64
	h := fnv.New64a()
	var b []byte
	for name, pos := range positions {
		b = append(b[:0], name...)
		b = append(b, 0)
		b = binary.BigEndian.AppendUint64(b, uint64(pos.Epoch))
		b = binary.BigEndian.AppendUint64(b, uint64(pos.TXID))
		b = binary.BigEndian.AppendUint64(b, uint64(pos.Checksum))
		h.Reset()
		h.Write(b)
		sum += h.Sum64()
	}
	return sum
}

// Ends holds the last position that is on disk in each database's log. It is immutable.
type Ends struct {
	Positions map[string]walstream.Position
	Digest    func() uint64 // digest of Positions, computed on first use

	state *state.State // Cluster state from which Positions was computed.
	// The transaction log increments a counter whenever a database's durable position changes. This field holds
	// the counter's value from when Positions was computed. If the counter has changed since, Positions may be
	// out of date.
	moves uint64
}

// EndsOf returns a function that reports where each replicated database's log ends on disk.
//
// There may be thousands of databases, so the function returns the same cached pointer until the log or the
// cluster state changes.
func EndsOf(log *txlog.Log, current func() *state.State) func() *Ends {
	var last atomic.Pointer[Ends]
	return func() *Ends {
		st, moves := current(), log.Moves()
		if e := last.Load(); e != nil && e.state == st && e.moves == moves {
			return e
		}
		all := map[string]walstream.Position{}
		for _, name := range st.Databases {
			if pos := log.Durable(name); !pos.IsZero() {
				all[name] = pos
			}
		}
		e := &Ends{Positions: all, Digest: sync.OnceValue(func() uint64 { return digest(all) }), state: st, moves: moves}
		last.Store(e)
		return e
	}
}
