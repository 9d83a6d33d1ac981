package two

import (
	"strings"
	"testing"
	"time"
)

// Three bugs need a coincidence that random schedules almost never produce, so each gets a script. The seed
// still varies clocks and latencies. Every run must be safe with the rule, and most must fail without it.
func TestEachRuleIsNeededInADirectedSchedule(t *testing.T) {
	const seeds = 40
	for name, c := range map[string]struct {
		bug    rules
		script func(w *world, primary, other *host)
		want   string
	}{
		"a renewal counts from the request":            {rules{replyTime: true}, delayLastRenewal, "both hosts are writable"},
		"a deposed primary waits out its lease":        {rules{shortWait: true}, deposeWhileWritable, "both hosts are writable"},
		"the archive's log never replaces a newer one": {rules{blindCopy: true}, appendDuringLift, "was committed twice"},
	} {
		t.Run(name, func(t *testing.T) {
			found := 0
			for seed := range uint64(seeds) {
				if v := runScript(seed, rules{}, c.script); v != "" {
					t.Errorf("seed %d, with the rule: %s", seed, v)
				}
				if strings.Contains(runScript(seed, c.bug, c.script), c.want) {
					found++
				}
			}
			t.Logf("%d of %d seeds fail without the rule", found, seeds)
			if found <= seeds/2 {
				t.Errorf("too few seeds report %q", c.want)
			}
		})
	}
}

// runScript elects a primary in a world without random faults, runs the script, and lets the cluster recover.
// It returns the first violation, or "".
func runScript(seed uint64, r rules, script func(w *world, primary, other *host)) string {
	w := newWorld(seed, r)
	// With calmAt set, slow only selects the long request timeout.
	w.loss, w.slow, w.calmAt = 0, true, 1
	w.runFor(5 * time.Second)
	w.await("a primary", func() bool { return w.hosts[0].phase == leading || w.hosts[1].phase == leading })
	primary := w.hosts[0]
	if primary.phase != leading {
		primary = primary.other()
	}
	script(w, primary, primary.other())
	w.await("a commit on the other host", func() bool { return primary.other().phase == leading && primary.other().ackedTo > 0 })
	return w.violation
}

// await runs the simulation until the condition holds. It reports a violation if that takes a minute.
func (w *world) await(what string, condition func() bool) {
	for end := w.now + time.Minute; !condition() && w.violation == ""; {
		if !w.step(end) {
			w.violate("timed out waiting for %s", what)
		}
	}
}

// delayLastRenewal partitions the hosts. The store then executes one more renewal, which the other host sees
// promptly, but whose response reaches the primary much later than the lease's margin allows for.
func delayLastRenewal(w *world, primary, _ *host) {
	w.cut[0] = true
	w.runFor(2 * time.Second)
	w.await("an idle primary", func() bool { return !primary.busy && primary.known })
	w.lateReply[primary.id] = 1900 * ms
	version := w.store.version
	w.await("a renewal", func() bool { return w.store.version != version })
	w.cut[1+primary.id] = true
}

// deposeWhileWritable partitions the hosts until the other host's promise has expired, so that only the
// primary's own voter protects its lease. The other host then deposes it, and fencing fails.
func deposeWhileWritable(w *world, _, other *host) {
	w.cut[0] = true
	w.runFor(2 * time.Second)
	w.cut[0], w.fencingFails = false, true
	other.campaign(true)
}

// appendDuringLift leaves the other host behind the archive's Raft log. While that host reads the log from
// the store, it acknowledges a later entry to the leader, which commits the entry and dies.
func appendDuringLift(w *world, primary, other *host) {
	w.cut[0], w.cut[1+other.id] = true, true
	primary.stepDown("asked to")
	w.await("a candidacy that only the archive has", func() bool { return primary.phase == collecting })
	w.cut[1+primary.id], w.cut[1+other.id] = true, false
	lifts := w.counts.liftsStarted
	w.await("a lift", func() bool { return w.counts.liftsStarted > lifts })
	w.lateReply[other.id] = 2000 * ms
	w.cut[0] = false
	w.await("the promotion", func() bool { return primary.phase == leading })
	primary.crash(true)
	w.lateReply[other.id] = 0
}
