package two

import (
	"container/heap"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// longestOutage cuts the link between the two hosts just as the primary resigns, and returns the longest time
// without an acknowledged commit. Both hosts can still reach a fast object store.
//
// The parameter "closing" is how long each candidate for primary takes to stop its local writers.
func longestOutage(seed uint64, closing time.Duration, r rules) (longest time.Duration) {
	w := newWorld(seed, r)
	w.loss, w.slow, w.closing, w.calmAt = 0, false, closing, 1
	until := func(t time.Duration) {
		for len(w.events) > 0 && w.events[0].at <= t {
			e := heap.Pop(&w.events).(event)
			w.now = e.at
			last := w.lastAck
			if e.do(); w.lastAck != last {
				longest = max(longest, w.lastAck-last)
			}
		}
	}
	until(w.between(4000*ms, 5000*ms))
	w.cut[0], w.lastAck, longest = true, w.now, 0
	for _, h := range w.hosts {
		if h.phase == leading {
			h.stepDown("asked to")
		}
	}
	end := w.now + time.Minute
	until(end)
	return max(longest, end-w.lastAck)
}

// Two hosts cannot reach each other, but share an object store that holds a tie-breaking vote. They must elect
// a primary promptly, even if each election is slow. This works because a host backs off when the store shows
// that its peer is being elected.
func TestElectionsAreLeftAlone(t *testing.T) {
	testenv.Extended(t, "runs long schedules")
	const limit, seeds = 10 * time.Second, 60
	for _, closing := range []time.Duration{0, 700 * ms, 1500 * ms} {
		var with, without time.Duration
		for seed := range uint64(seeds) {
			with = max(with, longestOutage(seed, closing, rules{}))
			without = max(without, longestOutage(seed, closing, rules{noBackoff: true}))
		}
		t.Logf("databases that take %v to close: nobody writes for %v, or for %v without the rule", closing, with, without)
		if with > limit {
			t.Errorf("databases that take %v to close: nobody writes for %v", closing, with)
		}
		if closing == 1500*ms && without < 2*limit {
			t.Errorf("without the rule nobody writes for %v: this shows nothing", without)
		}
	}
}
