package sqldiff

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// writerFunc adapts a function to [io.Writer].
type writerFunc func(p []byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

func TestScriptIsCompleteByDefault(t *testing.T) {
	t.Parallel()
	now, script, report := threeWayDiff(t, shop+"INSERT INTO users(email) SELECT 'old' || value FROM generate_series(1, 600);",
		`INSERT INTO orders SELECT value, value FROM generate_series(1, 600);
		INSERT INTO items SELECT value, value, NULL FROM generate_series(1, 600)`,
		"INSERT INTO items SELECT value, NULL, NULL FROM generate_series(1, 150)")
	if got := sqlite(t, now, script+"SELECT count(*), (SELECT count(order_id) FROM items) FROM orders"); got != "600|450" {
		t.Errorf("orders and their items = %s, want 600|450; the report is %+v", got, report)
	}
	if got := strings.Count(script, "both sides added a row"); got != 150 {
		t.Errorf("the script lists %d conflicts, want 150", got)
	}
}

// The test is not parallel, because it measures the heap of the whole process.
func TestMemoryDoesNotGrowWithTheScript(t *testing.T) {
	kept, now := pair(t, shop, `INSERT INTO users(email) SELECT printf('%01000d', value) FROM generate_series(3, 3000);
		INSERT INTO orders SELECT value, value FROM generate_series(3, 3000)`, "")
	liveHeap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}
	before := liveHeap()
	var growth int64
	out := sqlscript.NewWriter(writerFunc(func([]byte) {
		if growth == 0 {
			growth = liveHeap() - before
		}
	}))
	_, err := Compare(t.Context(), kept, now, out, Options{Branch: branchAtCurrent})
	testenv.Must(t, err)
	if out.Size() < 3e6 || growth > 5e5 {
		t.Errorf("the heap grew by %d bytes for a script of %d, want at most 0.5 MB for at least 3 MB", growth, out.Size())
	}
}

func TestInterruptedScriptDoesNotCommit(t *testing.T) {
	t.Parallel()
	kept, now := pair(t, shop, "INSERT INTO orders SELECT value, 1 FROM generate_series(1, 500)", "")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var script strings.Builder
	out := sqlscript.NewWriter(writerFunc(func(p []byte) {
		script.Write(p)
		cancel()
	}))
	if _, err := Compare(ctx, kept, now, out, Options{Branch: branchAtCurrent}); !errors.Is(err, context.Canceled) {
		t.Errorf("Compare() = %v, want context.Canceled", err)
	}
	testenv.Must(t, out.Flush())
	if got := sqlite(t, now, script.String()) + sqlite(t, now, "SELECT count(*) FROM orders"); got != "0" {
		t.Errorf("the partial script inserted %s orders, want 0", got)
	}
}

func TestFullWorkspaceIsAnError(t *testing.T) {
	t.Parallel()
	p := openPlan(t.Context(), filepath.Join(t.TempDir(), "plan.db"))
	defer p.close()
	p.number("PRAGMA max_page_count = 1")
	p.addNote(strings.Repeat("x", 1e5))
	if p.usable() || !strings.Contains(p.err.Error(), "full") {
		t.Errorf("the plan's error is %v, want a full disk", p.err)
	}
}

// Each row takes the unique value of another row. Retries alone would need quadratic time.
func TestLongChainOfUniqueValuesReturns(t *testing.T) {
	for name, c := range map[string]struct {
		stride int
		splits bool
	}{"in the order of the keys": {1, false}, "shuffled": {211, true}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			const positions = "SELECT group_concat(position) FROM (SELECT position FROM list ORDER BY id)"
			before := fmt.Sprintf(`CREATE TABLE list(id INTEGER PRIMARY KEY, position UNIQUE, title);
				INSERT INTO list SELECT value, value * %d %% 500, 'title' FROM generate_series(0, 499);`, c.stride)
			const lost = "UPDATE list SET position = -1 - position; UPDATE list SET position = -position;"
			now, script, _ := threeWayDiff(t, before, lost, "")
			if got, want := sqlite(t, now, script+positions), sqlite(t, ":memory:", before+lost+positions); got != want {
				t.Errorf("positions = %s, want %s", got, want)
			}
			if splits := strings.Contains(script, `DELETE FROM "list"`); splits != c.splits {
				t.Errorf("the script splits the updates: %t, want %t", splits, c.splits)
			}
		})
	}
}

func TestKeysSurviveEncoding(t *testing.T) {
	values := []any{nil, int64(math.MinInt64), int64(1), 1.0, math.Inf(1), "", "1", "\xff\x00", strings.Repeat("x", 300), []byte{}, []byte("1")}
	if got := decodeValues(encodeValues(values)); !reflect.DeepEqual(got, values) {
		t.Errorf("decoded %#v, want %#v", got, values)
	}
}
