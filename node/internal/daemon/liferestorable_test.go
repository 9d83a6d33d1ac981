package daemon

import (
	"cmp"
	"errors"
	"io"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// restorePoints holds the points that a plain restore has returned, for each archive and database.
type restorePoints map[*store.Memory]map[string][]*restore.Point

// checkRestorable checks that every point that was once restorable stays so until it expires. It takes the result of a
// search for the newest point, and remembers it. To stay cheap, each call plans only three of the earlier points.
func (l *life) checkRestorable(name string, newest *restore.Point, err error) {
	if l.points == nil {
		l.points = restorePoints{}
	}
	if l.points[l.archive] == nil {
		l.points[l.archive] = map[string][]*restore.Point{}
	}
	// An operator who empties or replaces the archive removes the manifests too, long before retention would.
	keys, keep := l.archive.Keys(), cmp.Or(l.base.ArchivePolicy.Retention, math.MaxInt64)
	points := slices.DeleteFunc(l.points[l.archive][name], func(p *restore.Point) bool {
		if time.Since(p.Time) > keep || !slices.Contains(keys, p.Plan.Steps[0].Folder.Folder.Manifest()) {
			return true
		}
		now, err := l.archive.Stat(l.t.Context(), p.Plan.Steps[0].Folder.Folder.Manifest())
		return err == nil && !now.Modified.Equal(p.Plan.Steps[0].Folder.Written)
	})
	if n := len(points); n > 0 {
		if lacksPoint(err) {
			l.fail("%s was restorable at %s, but a plain restore now fails: %v", name, points[n-1].Position, err)
		}
		for _, i := range slices.Compact([]int{0, l.steps % n, n - 1}) {
			l.checkPoint(name, points[i])
		}
	}
	if err == nil && (len(points) == 0 || points[len(points)-1].Position != newest.Position) {
		points = append(points, newest)
	}
	l.points[l.archive][name] = points
}

// lacksPoint reports whether a restore has failed because of the archive's content, and not of an outage or a key.
func lacksPoint(err error) bool {
	return slices.ContainsFunc([]error{restore.ErrMissing, restore.ErrNoDatabase, restore.ErrTooEarly, restore.ErrTooLate,
		restore.ErrBetween}, func(target error) bool { return errors.Is(err, target) })
}

// checkPoint checks that p can be selected with its epoch, which an abandoned history needs, and that a restore without
// the epoch does not call it older than the archive.
func (l *life) checkPoint(name string, p *restore.Point) {
	find := func(t restore.Target) (*restore.Point, error) { return restore.Find(l.t.Context(), l.archive, name, t) }
	again, err := find(restore.Target{TXID: p.Position.TXID, Epoch: p.Plan.Manifest().Epoch})
	if lacksPoint(err) || err == nil && again.Position.Checksum != p.Position.Checksum {
		l.fail("%s is no longer restorable at %s: %v", name, p.Position, err)
	}
	_, byTXID := find(restore.Target{TXID: p.Position.TXID})
	if !errors.Is(byTXID, restore.ErrTooEarly) {
		return
	}
	if _, err := find(restore.Target{Time: p.Time}); lacksPoint(err) {
		l.fail("a later epoch hides %s at %s: %v; %v", name, p.Position, byTXID, err)
	}
}

// dropMetadata rewrites an archive as a tool would that copies no metadata.
func dropMetadata(t *testing.T, st *store.Memory) {
	for _, key := range st.Keys() {
		r, _, err := st.Get(t.Context(), key, 0, -1)
		testenv.Must(t, err)
		content, err := io.ReadAll(r)
		testenv.Must(t, errors.Join(err, st.Delete(t.Context(), key), st.Put(t.Context(), key, store.Bytes(content), nil)))
	}
}

// A recovery from a copy without metadata starts an epoch without a parent, whose first snapshot may never arrive.
func TestInterruptedRecoveryKeepsRestorePoints(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		f := newSteadyFumble(t)
		a, first, second := f.archives[0], f.servers[1], f.servers[2]
		f.run(f.servers[0], a, false)
		f.run(f.servers[0], a, false)
		f.halt(f.servers[0])
		dropMetadata(t, a.Memory)
		second.life.archive = a.Memory
		archived := second.life.checkArchive(f.app)

		before := len(a.Keys())
		a.Inject(store.Fault{Kind: store.KindPut, Key: "app/*/0009/*", Err: errors.New("too slow")})
		f.start(first, a, false)
		first.life.await("a manifest", func() bool {
			return slices.ContainsFunc(a.Keys(), func(key string) bool {
				return strings.HasSuffix(key, "/epoch.json") && !strings.HasPrefix(key, "app/0000000000000")
			}) && len(a.Keys()) > before
		})
		first.crash(true)
		first.awaitExit()
		a.Inject()

		for range 2 {
			if !f.run(second, a, false) || !a.newest.includes(archived) {
				t.Error("the second recovery does not continue the archived history")
			}
		}
		if _, err := restore.Find(t.Context(), a, "app", restore.Target{TXID: 2}); err != nil {
			t.Errorf("restore of the first snapshot: %v", err)
		}
	})
}
