package archiver

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// scaleModel is a database of incompressible pages in which each byte stands for scale bytes. The archiver's weights are
// scaled too, so it makes the decisions that it would make for the large database.
type scaleModel struct {
	*world
	scale  float64
	points []datedPosition // after each commit
	// The fractions of a page that earlier commits have left over.
	toAdd, toRewrite float64
}

type datedPosition struct {
	walstream.Position
	at time.Time
}

func newScaleModel(w *world, scale float64) *scaleModel {
	w.weights = weights{object: defaultWeights.object / int64(scale), epoch: defaultWeights.epoch / int64(scale)}
	return &scaleModel{world: w, scale: scale}
}

// change commits new pages at the end of the database, and rewrites random ones. The amounts are unscaled bytes.
func (m *scaleModel) change(added, rewritten float64) {
	count, pages := m.count, map[uint32][]byte{}
	for m.toAdd += added / m.scale / testPageSize; m.toAdd >= 1; m.toAdd-- {
		count++
		pages[count] = m.randomPage()
	}
	for m.toRewrite += rewritten / m.scale / testPageSize; m.toRewrite >= 1; m.toRewrite-- {
		pages[1+m.rnd.Uint32N(count)] = m.randomPage()
	}
	m.commitPages(count, pages)
}

// storedBytes returns the unscaled size of all objects.
func (m *scaleModel) storedBytes() (sum float64) {
	for o, err := range m.store.List(m.t.Context(), "", "", false) {
		testenv.Must(m.t, err)
		sum += float64(o.Size)
	}
	return sum * m.scale
}

// live calls commit hourly for 90 days. Every third day, it replaces the primary: in turn by a restart, by a failover
// that leaves a commit to the successor, and by a start without the Raft state. It returns the mean sizes of the archive
// and the database over the last 30 days, in unscaled bytes.
func (m *scaleModel) live(p Policy, commit func()) (stored, database float64) {
	const hours, measured, termHours = 90 * 24, 30 * 24, 3 * 24
	m.newTerm(p)
	time.Sleep(17 * time.Minute)
	for hour := range hours {
		commit()
		m.points = append(m.points, datedPosition{m.pos, time.Now()})
		next := time.Now().Add(time.Hour)
		if hour%termHours == termHours/2 {
			turn := hour / termHours % 3
			if turn != 1 {
				time.Sleep(time.Minute)
			}
			if m.stop(); turn == 2 {
				m.report = Report{}
			}
			m.newTerm(p)
		}
		time.Sleep(time.Until(next))
		if hour >= hours-measured {
			stored += m.storedBytes() / measured
			database += float64(m.count) * testPageSize * m.scale / measured
		}
	}
	if err, n := m.archiver.Status(testDB).Err, m.eventCount(KindError); err != nil || n > 0 {
		m.t.Errorf("%d errors; the status reports %v", n, err)
	}
	m.stop()
	return stored, database
}

type discardedFile struct{}

func (discardedFile) WriteAt(b []byte, _ int64) (int, error) { return len(b), nil }

// wantAllPointsRestored restores every commit within the retention by its time. The restore computes the checksum of the
// pages that it writes, which must be the one that the database had. It returns the number of restores, and the most
// objects that one has read.
func (m *scaleModel) wantAllPointsRestored(retention time.Duration) (restores, objects int) {
	for _, point := range m.points {
		if time.Since(point.at) > retention {
			continue
		}
		plan, err := restore.NewSource(m.store, testDB).Plan(m.t.Context(), restore.Target{Time: point.at.Add(time.Minute)})
		testenv.Must(m.t, err)
		r, err := restore.Write(m.t.Context(), m.store, plan, discardedFile{}, restore.Options{})
		if err != nil || r.Position.TXID != point.TXID || r.Position.Checksum != point.Checksum {
			m.t.Fatalf("restored %s, %v; want %s", r.Position, err, point.Position)
		}
		restores, objects = restores+1, max(objects, len(plan.Steps))
	}
	return restores, objects
}

// TestStoredBytes measures the archive of a 5 GB database over 90 days of virtual time. docs/speed.md quotes the figures
// that it logs.
func TestStoredBytes(t *testing.T) {
	t.Parallel()
	if !testenv.Long() {
		t.Skip("simulates 90 days, and restores every commit; set LSNODE_LONG=1")
	}
	const gb = 1e9
	for _, c := range []struct {
		name             string
		policy           Policy
		scale            float64
		added, rewritten float64 // bytes per day
		limit            float64 // of the archive's size relative to the database's
	}{
		{"growing", defaultSchedule(), 500, 10e6, 0, 3.5},
		{"growing with daily snapshots", testPolicy(), 500, 10e6, 0, 33},
		{"churning", defaultSchedule(), 2000, 0, 500e6, 20},
		{"churning with daily snapshots", testPolicy(), 2000, 0, 500e6, 42},
	} {
		t.Run(c.name, func(t *testing.T) {
			inWorld(t, func(w *world) {
				m := newScaleModel(w, c.scale)
				m.change(5*gb, 0)
				stored, database := m.live(c.policy, func() { m.change(c.added/24, c.rewritten/24) })
				restores, objects := m.wantAllPointsRestored(c.policy.Retention)
				w.t.Logf("%.1f GB stored for %.2f GB (%.2f times); %d snapshots; %d restores of up to %d objects",
					stored/gb, database/gb, stored/database, w.eventCount(KindSnapshot), restores, objects)
				if stored > c.limit*database {
					w.t.Errorf("the archive has %.2f times the database's size, want at most %.1f", stored/database, c.limit)
				}
			})
		})
	}
}
