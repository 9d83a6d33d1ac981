package capture

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/walstream/sqlitefile"
)

// A checkpoint is due immediately if enough WAL frames are waiting to be checkpointed. It is delayed if only a
// few are waiting, or if readers blocked the previous checkpoint.
func TestCheckpointDue(t *testing.T) {
	const threshold, hour = 100, time.Hour
	salt := sqlitefile.Salt{1, 2}
	for _, c := range []struct {
		name           string
		frames, copied uint32
		stuck          bool          // the previous checkpoint copied nothing because readers blocked it
		ago            time.Duration // time since the previous checkpoint
		want           bool
	}{
		{"a short WAL", 99, 0, false, hour, false},
		{"all copied", 500, 500, false, hour, false},
		{"enough again, at once", 500, 400, false, 0, true},
		{"a little, at once", 500, 450, false, 0, false},
		{"a little, later", 500, 450, false, hour, true},
		{"kept by a reader, at once", 500, 100, true, 0, false},
		{"kept by a reader, later", 500, 100, true, hour, true},
	} {
		k := new(checkpointer)
		k.last.at, k.last.salt, k.last.copied, k.last.stuck = time.Now().Add(-c.ago), salt, c.copied, c.stuck
		if c.ago == 0 {
			// Pretend that the last checkpoint lies in the future, so that it counts as recent however slowly
			// the test runs.
			k.last.at = time.Now().Add(hour)
		}
		if got := k.due(sqlitefile.IndexHeader{MaxFrame: c.frames, Salt: salt}, c.copied, threshold); got != c.want {
			t.Errorf("%s: due is %v", c.name, got)
		}
	}
	if k := new(checkpointer); !k.due(sqlitefile.IndexHeader{MaxFrame: 500}, 0, threshold) {
		t.Error("the first one is not due")
	} else if k.Lock(); k.due(sqlitefile.IndexHeader{MaxFrame: 500}, 0, threshold) {
		t.Error("due while one runs")
	}
}

// Capture must notice the end of an importer's checkpoint before the next frame, but not poll a stalled one rapidly.
func TestCheckpointDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			long        bool
			since, want time.Duration
		}{
			{false, 200 * time.Millisecond, maxCheckpointDelay},
			{true, 200 * time.Millisecond, time.Millisecond},
			{true, time.Minute, maxCheckpointDelay},
		} {
			p := pacer{lastActivity: time.Now().Add(-c.since)}
			if got := p.checkpointDelay(c.long); got != c.want {
				t.Errorf("long WAL %v, after %v: the delay is %v, want %v", c.long, c.since, got, c.want)
			}
		}
	})
}
