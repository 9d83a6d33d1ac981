package two

import (
	"strconv"
	"time"

	"github.com/lsnode/lsnode/cluster/archivevoter"
)

// A register is the only object in the simulated object store. The two hosts use it to emulate a third Raft
// voter.
//
// Its version number supports conditional writes. Its timestamp comes from the last writer's wall clock.
type register struct {
	version int
	record  archivevoter.Record
	wrote   time.Duration
}

// put executes a conditional write to the object store, which succeeds if base is the current version. With
// rules.noCAS, it always succeeds.
func (w *world) put(base int, next register) (done bool, version int) {
	w.counts.requests++
	if !w.rules.noCAS && base != w.store.version {
		return false, 0
	}
	next.version = w.store.version + 1
	w.store = next
	return true, next.version
}

// outcome is the result of a request to the store.
type outcome int

const (
	done outcome = iota
	changed
	unknown // timed out: the store may have executed the request, or may execute it later
)

// delay returns a random one-way latency to the store.
func (w *world) delay() time.Duration {
	switch {
	case w.slow && w.calmAt == 0:
		return w.between(300*ms, 1200*ms)
	case w.chance(0.02) && w.calmAt == 0:
		return w.between(200*ms, 6000*ms) // Such a slow request may reach the store long after the caller has timed out.
	case w.chance(0.1):
		return w.between(20*ms, 150*ms)
	}
	return w.between(4*ms, 30*ms)
}

func (w *world) requestTimeout() time.Duration {
	if w.slow {
		return 3000 * ms
	}
	return 400 * ms
}

// request simulates one request to the object store. The exec function runs when the request arrives, unless
// the request is lost. The second callback receives the outcome exactly once, unless the host's process crashes
// first.
func (h *host) request(exec func() outcome, then func(outcome)) {
	w, life, over := h.w, h.generation, false
	finish := func(o outcome) {
		if !over {
			over = true
			then(o)
		}
	}
	h.after(w.requestTimeout(), func() { finish(unknown) })
	if w.cut[1+h.id] || w.chance(w.loss) {
		return
	}
	w.after(w.delay(), func() {
		o := exec()
		if w.chance(0.02) && w.calmAt == 0 {
			// Model a retry inside the store's client library: the request runs twice and the caller sees the second
			// result.
			o = exec()
		}
		if w.cut[1+h.id] || w.chance(w.loss) {
			return
		}
		w.after(w.delay()+w.lateReply[h.id], func() { h.run(life, func() { finish(o) }) })
	})
}

// A two-host cluster emulates a third voter, whose state is one record in the object store. updateRecord
// changes that record by compare-and-swap, and retries after a conflict or timeout. It does nothing if this
// host already has an update in progress.
//
// The first callback computes the new record from the current one. The second receives the outcome, the
// previous record and the time at which the write was sent.
func (h *host) updateRecord(decide func(*archivevoter.Record) (*archivevoter.Record, archivevoter.Verdict), then func(v archivevoter.Verdict, ok bool, old archivevoter.Record, sent time.Duration)) {
	if h.busy {
		return
	}
	h.busy = true
	end := func(v archivevoter.Verdict, ok bool, old archivevoter.Record, sent time.Duration) {
		h.busy = false
		then(v, ok, old, sent)
	}
	var step func(tries int, mark string, first time.Duration, old archivevoter.Record)
	step = func(tries int, mark string, first time.Duration, old archivevoter.Record) {
		if tries == 0 {
			end(0, false, archivevoter.Record{}, 0)
			return
		}
		if !h.known {
			var got register
			h.request(func() outcome {
				h.w.counts.requests++
				got = h.w.store
				return done
			}, func(o outcome) {
				if o != done {
					step(tries-1, mark, first, old)
					return
				}
				h.observe(got, got.record.Write == h.sent)
				// If the store holds the ID of the write that this host just attempted, that write succeeded
				// although the store did not confirm it.
				if mark != "" && got.record.Write == mark {
					end(archivevoter.Write, true, old, first)
					return
				}
				step(tries-1, "", 0, archivevoter.Record{})
			})
			return
		}
		before, base := h.reg.record, h.reg.version
		next, v := decide(&before)
		if v != archivevoter.Write {
			end(v, true, before, h.clock())
			return
		}
		h.w.mark++
		written := register{record: *next, wrote: h.wall()}
		written.record.Number, written.record.Write = before.Number+1, strconv.FormatUint(h.w.mark, 10)
		sent := h.clock()
		h.sent = written.record.Write
		h.request(func() outcome {
			ok, version := h.w.put(base, written)
			if !ok {
				return changed
			}
			written.version = version
			return done
		}, func(o outcome) {
			if h.w.rules.replyTime {
				sent = h.clock()
			}
			if o == done || o == unknown && h.w.rules.countLost {
				h.observe(written, true)
				h.known = o == done
				end(archivevoter.Write, true, before, sent)
				return
			}
			h.known = false
			step(tries-1, written.record.Write, sent, before)
		})
	}
	step(8, "", 0, archivevoter.Record{})
}

// The observe method caches r, the record that this host has just read from or written to the object store.
//
// The record includes the primary's lease. Hosts do not trust each other's clocks, so this host times the lease
// from when it first sees each renewal. The method notes that time.
func (h *host) observe(r register, own bool) {
	h.rival.See(&r.record, own, h.clock(), timing)
	if h.reg.version == 0 || h.reg.record.Lease != r.record.Lease {
		h.claimed = h.clock()
	}
	h.reg, h.known = r, true
}

// A primary can write its lease to the object store to block a takeover. claimBlocks reports whether r contains
// such a lease from the other host that may still be valid. If so, this host must not take over.
func (h *host) claimBlocks(r *archivevoter.Record) bool {
	seen := h.clock() - h.claimed
	switch {
	case h.w.rules.noWait:
		return false
	case h.w.rules.storeClock:
		seen = h.wall() - h.reg.wrote
	}
	return r.Lease.Stands(name(h.id), h.voter.FencedUpTo(), seen, timing)
}
