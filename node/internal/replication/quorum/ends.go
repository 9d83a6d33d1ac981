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

// digest condenses where all databases stand into one number.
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

// Ends is where the log of every database is durable. It does not change.
type Ends struct {
	Positions map[string]walstream.Position
	Digest    func() uint64 // of Positions; made once it is wanted

	state *state.State // of which it is
	moves uint64       // of the log
}

// EndsOf returns what finds the ends of a log, for the databases of a cluster. It returns the same ones as before while
// nothing moves, since there may be thousands of databases.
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
