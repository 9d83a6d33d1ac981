package archiving

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/internal/sys/coalesce"
	"github.com/lsnode/lsnode/node/api"
)

const (
	// While the primary uploads, the pause between two readings doubles from verdictPollInterval to vouchBusy.
	// Otherwise a reading is repeated after vouchIdle.
	vouchBusy = time.Minute
	vouchIdle = time.Hour
	// vouchRetry is the longest pause after a reading that failed.
	vouchRetry = 15 * time.Second
	// vouchTimeout limits the reads of a test. Its writes take many more requests, so they get WriteTestTimeout.
	vouchTimeout = 20 * time.Second
	// probeInterval is the time between two checks that a node that may become primary can write to a destination.
	probeInterval = 6 * time.Hour
	// While the primary's uploads fail, the pause between two write tests doubles from firstTestPause to vouchBusy.
	firstTestPause = 5 * time.Second
)

// monitor tests one destination while this node is not primary.
//
// While the primary uploads, the monitor takes readings, which decide the state that this node reports. While those
// uploads fail, it runs write tests instead, to find out whether this node would do better. They affect only
// [Archives.WriteError], because a primary that fails may never have written what a reading looks for.
type monitor struct {
	archives *Archives
	dest     *destination
	store    store.Store // nil until opened; only the outstanding test uses it

	claim   claim     // the primary's latest
	claimAt time.Time // when it last changed

	lastRead  claim
	readAt    time.Time
	readPause time.Duration
	failures  int // consecutive failed readings
	probedAt  time.Time

	testedAt  time.Time
	testPause time.Duration
}

// vouch keeps dest.reading and dest.tests up to date until ctx is done.
func (a *Archives) vouch(ctx context.Context, dest *destination) {
	m := monitor{archives: a, dest: dest}
	for backoff.Until(ctx, coalesce.After(verdictPollInterval)) {
		if a.Role.Session() != nil {
			dest.reading.Store(nil)
			continue
		}
		primary := a.Cluster.State().Primary
		v := a.primaryVerdicts.Load().forDestination(a.Config.Archives(), dest.index, primary, time.Now())
		m.noteClaim(claim{epoch: primary.Epoch, key: v.Newest})
		m.step(ctx, v)
	}
}

func (m *monitor) noteClaim(c claim) {
	if c.epoch != m.claim.epoch {
		m.readPause, m.testPause, m.failures = 0, 0, 0
	}
	if c != m.claim {
		m.claim = c
		m.claimAt = time.Now()
	}
}

// step runs the test that is due, if any, given the primary's verdict.
func (m *monitor) step(ctx context.Context, v verdict) {
	failing := v.State == api.ArchiveFailing && !v.elsewhere
	// An upload to a hung mount never returns an error.
	hanging := v.State == api.ArchiveLagging && time.Since(m.claimAt) >= lagThreshold
	catchingUp := v.State == api.ArchiveLagging && v.Newest != ""
	switch {
	case m.archives.mayLead() && (failing || hanging):
		m.testWriteIfDue(ctx)
	case v.State == api.ArchiveOK || catchingUp:
		m.testPause = min(m.testPause, firstTestPause)
		if m.readingDue() {
			m.takeReading(ctx)
		}
	case m.mustPassTest():
		m.testWriteIfDue(ctx)
	}
}

func (m *monitor) mustPassTest() bool {
	return m.archives.mayLead() && m.dest.tests.failure.Load() != nil
}

// testWriteIfDue tests like [Archives.TestWrite], unless the last such test is too recent.
func (m *monitor) testWriteIfDue(ctx context.Context) {
	if time.Since(m.testedAt) < m.testPause {
		return
	}
	err := m.checkClaim(ctx, claim{key: m.claim.key}, true)
	if err == nil {
		err = m.checkWritable(ctx)
	}
	m.testedAt = time.Now()
	m.testPause = backoff.Double(m.testPause, firstTestPause, vouchBusy)
	if m.dest.tests.record(ctx, err) != nil {
		return
	}
	// The test outdates a failed reading. But without the epoch, it cannot tell the archive from a copy.
	if r := m.dest.reading.Load(); r != nil && r.err != nil && !errors.Is(r.err, errElsewhere) {
		m.dest.reading.Store(nil)
		m.readPause = 0
	}
}

func (m *monitor) readingDue() bool {
	since := time.Since(m.readAt)
	switch {
	case m.failures > 0:
		return since >= m.readPause
	case m.mustPassTest():
		return true
	case m.claim == m.lastRead:
		return since >= vouchIdle
	}
	return since >= m.readPause
}

// takeReading checks the primary's claim, and occasionally that this node can write.
func (m *monitor) takeReading(ctx context.Context) {
	c, was := m.claim, m.dest.reading.Load()
	err := m.checkClaim(ctx, c, was == nil || was.epoch != c.epoch || was.err != nil || c.key == "")
	probeDue := m.mustPassTest() || time.Since(m.probedAt) > probeInterval
	if err == nil && m.archives.mayLead() && probeDue {
		if err = m.checkWritable(ctx); err == nil {
			m.probedAt = time.Now()
			m.dest.tests.failure.Store(nil)
		}
	}
	m.lastRead = c
	m.readAt = time.Now()
	if err == nil {
		m.readPause = backoff.Double(m.readPause, verdictPollInterval, vouchBusy)
		m.failures = 0
	} else {
		m.readPause = backoff.Delay(verdictPollInterval, vouchRetry, m.failures)
		m.failures++
	}
	// After a first failure, read a newer claim before reporting. An outdated claim does not explain a timeout.
	if m.failures != 1 || errors.Is(err, errNoResponse) {
		m.publish(&reading{c.epoch, err})
	}
}

// publish stores a reading, and warns about a new fault.
func (m *monitor) publish(now *reading) {
	was := m.dest.reading.Swap(now)
	wasUnwritable := was != nil && errors.Is(was.err, errUnwritable)
	if now.mismatch() && !was.mismatch() {
		m.archives.Logger.Warn("this node's archive is not the one that the primary writes to; "+
			"give all nodes the same --archive, and access to the same storage", "archive", m.dest.url, "reason", now.err)
	} else if errors.Is(now.err, errUnwritable) && !wasUnwritable {
		m.archives.Logger.Warn("give this node credentials that can write to the archive", "archive", m.dest.url, "error", now.err)
	}
}

// checkClaim opens the store if necessary, and calls [Archives.checkClaim].
func (m *monitor) checkClaim(ctx context.Context, c claim, withOwner bool) error {
	return m.dest.tests.run(ctx, vouchTimeout, func(ctx context.Context) error {
		if m.store == nil {
			st, err := m.archives.OpenStore(ctx, m.dest.url)
			if err != nil {
				return err
			}
			m.store = st
		}
		return m.archives.checkClaim(ctx, m.store, m.dest, c, withOwner)
	})
}

// checkWritable writes and deletes a probe object, after checkClaim has succeeded. The primary judges the store's other
// properties.
func (m *monitor) checkWritable(ctx context.Context) error {
	began := time.Now()
	err := m.dest.tests.run(ctx, WriteTestTimeout, func(ctx context.Context) error {
		return m.dest.tests.probe(ctx, m.store, began)
	})
	if err != nil && !errors.Is(err, store.ErrUnconditional) {
		return fmt.Errorf("%w: %w", errUnwritable, err)
	}
	return nil
}
