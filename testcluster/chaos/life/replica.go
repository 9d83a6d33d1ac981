package life

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/oracle"
	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/walstream"
)

// followInterval is the --follow-interval flag of the "lsnode restore --follow" process under test.
const followInterval = 50 * time.Millisecond

// pollCycle is a little longer than the longest pause between two polls of the archive by "lsnode restore
// --follow".
const pollCycle = 70 * followInterval

// replica is an "lsnode restore --follow" process that keeps a copy of the main test database up to date from
// the archive.
//
// The process reads from two simulated archive destinations, called main and mirror. The test can make either
// destination hang, and can make the mirror serve outdated data.
//
// Throughout the scenario, a goroutine polls the replica's status and checks the reported lag with
// [freshness.check].
type replica struct {
	service      *testcluster.Service
	client       *api.Client
	path         string
	main, mirror *view
	stopSampling func()

	mu        sync.Mutex
	freshness freshness
	// violation describes the first time that the replica claimed to be more up to date than it was. It is nil
	// if that has not happened.
	violation error
}

// archivedCommit records a commit's position and a time by which the archive contained that commit.
type archivedCommit struct {
	position walstream.Position
	at       time.Time
}

// freshness holds the archived commits in chronological order.
type freshness []archivedCommit

// check returns an error if a replica understates its lag. For example, a replica that reports a lag of 2 s
// must have every commit archived more than 2 s before the status request.
//
// This must hold even while the archive is failing, because load balancers see only the lag.
//
// The result is the time up to which the replica claims to be complete, or zero if the lag is unknown.
func (f freshness) check(db api.Database, asked time.Time) (claimed time.Time, err error) {
	if db.LagUnknown {
		return time.Time{}, nil
	}
	at, err := walstream.ParseBookmark(db.Bookmark)
	if err != nil {
		return time.Time{}, err
	}
	claimed = asked.Add(-time.Duration(db.LagMS * float64(time.Millisecond)))
	for _, c := range f {
		sameContent := at.TXID == c.position.TXID && at.Checksum == c.position.Checksum
		if c.at.Before(claimed) && at.Compare(c.position) < 0 && !sameContent {
			return claimed, fmt.Errorf("the archive replica reports a lag of %.0f ms at %s, but %s was archived %s earlier",
				db.LagMS, at, c.position, asked.Sub(c.at).Round(time.Millisecond))
		}
	}
	return claimed, nil
}

// startReplica starts the "lsnode restore --follow" process and a goroutine that checks its reported lag. The
// archive is still empty at that time, so the process has to wait for the first snapshot.
func (l *life) startReplica(ctx context.Context) (err error) {
	dir := filepath.Join(l.dir, "replica")
	address, err := ports.Address()
	if err != nil {
		return err
	}
	r := &replica{client: &api.Client{Address: address}, path: filepath.Join(dir, "replica.db"),
		main:   &view{link: filepath.Join(dir, "main"), archive: l.archive()},
		mirror: &view{link: filepath.Join(dir, "mirror"), archive: l.archive()}}
	if err := errors.Join(os.Mkdir(dir, 0o755), r.main.set(live), r.mirror.set(live)); err != nil {
		return err
	}
	// The replica reads from two archive destinations, r.main and r.mirror. The test sometimes makes r.mirror
	// outdated, to check that old data does not mislead the replica. List r.mirror first, because the replica
	// prefers the first destination if both look equally good.
	r.service = &testcluster.Service{Name: "archive replica", LogFile: filepath.Join(dir, "replica.log"), Argv: []string{
		l.opts.Binary, "restore", testcluster.DatabaseName, "--archive", "file://" + r.mirror.link, "--archive",
		"file://" + r.main.link, "-o", r.path, "--follow", "--follow-interval", followInterval.String(),
		"--http", r.client.Address}}
	if err := r.service.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(ctx))
	var sampling sync.WaitGroup
	sampling.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(4 * pollInterval) {
			// The results are not needed here. If the replica claims to be more up to date than it is, r.sample
			// stores an error in r.violation, which fails the scenario later.
			_, _, _ = r.sample(ctx)
		}
	})
	r.stopSampling = func() { cancel(); sampling.Wait() }
	l.replica = r
	return nil
}

// sample requests the replica's status and checks that the reported lag is truthful (see [freshness.check]).
// It returns the status and the time up to which the replica claims to have all archived commits.
func (r *replica) sample(ctx context.Context) (s api.Status, claimed time.Time, err error) {
	asked := time.Now()
	if s, err = r.client.Status(ctx); err != nil {
		return s, claimed, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if claimed, err = r.freshness.check(s.Databases[0], asked); r.violation == nil {
		r.violation = err
	}
	return s, claimed, err
}

// await polls the replica's status until the callback returns true or a timeout expires. It fails early if the
// replica has ever claimed to be more up to date than it was.
func (r *replica) await(ctx context.Context, what string, holds func(s api.Status, claimed time.Time) bool) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	for {
		s, claimed, err := r.sample(ctx)
		r.mu.Lock()
		violation := r.violation
		r.mu.Unlock()
		if violation != nil || err == nil && holds(s, claimed) {
			return violation
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("the archive replica (main %s, mirror %s) does not %s: %+v, %v; see %s", r.main.state,
				r.mirror.state, what, s, err, r.service.LogFile)
		case <-time.After(pollInterval):
		}
	}
}

// disturb injects random faults into the archive replica before a test step. Either of its two archive
// destinations may hang, the second may become outdated, and the replica may be restarted.
//
// It has its own random generator, so that it does not affect the test's other random choices.
func (r *replica) disturb(s Step) error {
	rng := rand.New(rand.NewPCG(uint64(s.Seed), 2))
	main := []viewState{live, live, silent}[rng.IntN(3)]
	mirror := []viewState{live, stale, stale, silent}[rng.IntN(4)]
	restart := rng.IntN(4) == 0
	err := r.main.set(main)
	// In the hardest case, reads from the main archive destination hang, and r.mirror responds but receives no
	// more updates. Usually bring r.mirror up to date first. The replica then finds no new commits there, which
	// could mislead it into reporting zero lag.
	if main == silent && mirror == stale && rng.IntN(4) != 0 {
		err = errors.Join(err, r.mirror.set(live))
	}
	if err = errors.Join(err, r.mirror.set(mirror)); err != nil || !restart {
		return err
	}
	r.service.Kill()
	return r.service.Start()
}

// noteArchived waits until the archive has the primary's commits, and records the position and the time. The
// test uses these records to check the lag reported by the replica that follows the archive.
func (l *life) noteArchived(ctx context.Context) (archivedCommit, error) {
	primary, err := l.WaitPrimary(ctx)
	if err != nil {
		return archivedCommit{}, err
	}
	bookmark, err := l.syncArchived(ctx, primary, l.ledgers[0])
	if err != nil {
		return archivedCommit{}, fmt.Errorf("wait for the archive: %w", err)
	}
	c := archivedCommit{at: time.Now()}
	if c.position, err = walstream.ParseBookmark(bookmark); err != nil {
		return c, err
	}
	// Record the commit only once every node has it. It then survives a later "lsnode recover" on any node.
	for _, n := range l.Nodes {
		if _, err := client(n).Wait(ctx, testcluster.DatabaseName, bookmark, checkTimeout); err != nil {
			return c, fmt.Errorf("wait for commit %s on %s: %w", bookmark, n, err)
		}
	}
	l.replica.mu.Lock()
	defer l.replica.mu.Unlock()
	l.replica.freshness = append(l.replica.freshness, c)
	return c, nil
}

// checkArchiveReplica checks a replica that "lsnode restore --follow" feeds from two archive destinations. The
// replica must catch up whenever one destination is current and reachable. If the main destination hangs, the
// replica's status must report that destination as failing.
func (l *life) checkArchiveReplica(ctx context.Context) error {
	r, b := l.replica, l.ledgers[0]
	archived, err := l.noteArchived(ctx)
	if err != nil {
		return err
	}
	if r.main.state == silent {
		// The test has made the replica's main archive destination hang. Wait until the replica reports that
		// failure.
		//
		// If the other destination, r.mirror, is outdated, keep waiting until the replica has had time to poll
		// it. Meanwhile, r.await fails if the replica wrongly claims to be up to date.
		err := r.await(ctx, "report the silent destination", func(s api.Status, _ time.Time) bool {
			return s.Archive.Places[1].State == api.ArchiveFailing &&
				(r.mirror.state != stale || time.Since(archived.at) > pollCycle)
		})
		if err != nil || r.mirror.state != live {
			return err
		}
	}
	err = r.await(ctx, "catch up", func(_ api.Status, claimed time.Time) bool { return claimed.After(archived.at) })
	if err != nil {
		return err
	}
	rows, err := oracle.Rows(ctx, r.path)
	if err != nil {
		return err
	}
	_, notes, err := l.recordedCommits(b)
	if err != nil {
		return err
	}
	if err := b.checkReplica(notes, rows, b.moments[len(b.moments)-1].from); err != nil {
		return fmt.Errorf("the archive replica: %w", err)
	}
	return nil
}

// close stops the replica. It returns an error if the test ever caught the replica reporting less lag than it
// really had.
func (r *replica) close() error {
	r.stopSampling()
	r.service.Kill()
	return r.violation
}
