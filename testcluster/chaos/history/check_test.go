package history

import (
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/oracle"
)

const (
	ms     = int64(time.Millisecond)
	second = 1000 * ms
)

func committed(node string, worker, seq, at int64) Commit {
	return Commit{Node: node, Database: "app", Note: oracle.Note{Key: oracle.Key{Worker: worker, Seq: seq}, CRC: 7, Committed: true, Intended: at - ms, Done: at}}
}

func synced(c Commit) Commit {
	c.Note.Synced = c.Note.Done + ms
	return c
}

// observations returns a value for [Reads.Looks] with one read for each of the given sequence numbers. The
// reads are 10 ms apart and start at the given time.
func observations(from int64, seen ...int64) (all [][2]int64) {
	for i, seq := range seen {
		all = append(all, [2]int64{from + int64(i)*10*ms, seq})
	}
	return all
}

func replica(node string, rows ...[3]int64) Copy {
	return Copy{Node: node, Database: "app", Rows: rows, Checksum: "c0ffee", Content: "abc"}
}

// validHistory returns a run without violations: n1 is killed after five commits, the last two of which
// were not replicated, and n2 takes over.
func validHistory() *History {
	return &History{
		Run:    Run{Seed: 3, Workload: "bank", Fault: "kill-primary", Nodes: []string{"n1", "n2"}, Databases: []string{"app"}},
		Faults: []Fault{{What: "SIGKILL of lsnode", Node: "n1", Primary: "n1", At: 2 * second}},
		Epochs: []Epoch{{"n2", "app", 2, 2900 * ms, 2950 * ms, false}, {"n1", "app", 2, 2000 * ms, 4000 * ms, false}},
		Commits: []Commit{
			committed("n1", 1, 1, second), synced(committed("n1", 1, 2, second+ms)), committed("n1", 1, 3, second+2*ms),
			committed("n1", 1, 4, 2*second-2*ms), committed("n1", 1, 5, 2*second-ms),
			committed("n2", 2, 1, 3*second), synced(committed("n2", 2, 2, 3*second+ms)),
			{Node: "n2", Database: "app", Note: oracle.Note{Key: oracle.Key{Worker: 2, Seq: 3}, CRC: 9, Aborted: true, Intended: 3 * second}},
		},
		Windows: []Window{{"n1", "app", 0, 2100 * ms}, {"n2", "app", 2900 * ms, 9 * second}},
		Reads: []Reads{
			{Node: "n1", Database: "app", Client: "go", Looks: append(observations(1990*ms, 3, 5, 5), observations(2700*ms, 5, 3, 5, 7)...)},
			{Node: "n2", Database: "app", Client: "shell", Looks: observations(2*second, 3, 3, 3, 4, 5)},
			{Database: "go", Client: "go", Looks: observations(2*second, 1, 2, 3)},
		},
		Copies: []Copy{
			replica("n1", [3]int64{1, 1, 3}, [3]int64{2, 1, 2}),
			replica("n2", [3]int64{1, 1, 3}, [3]int64{2, 1, 2}),
			{Node: "n1", Database: "app", Entry: "e1", Rows: [][3]int64{{1, 1, 5}}, Commits: 2, Exact: true},
		},
		Healed: []Healed{{time.Second}},
	}
}

func TestGood(t *testing.T) {
	if got := Check(validHistory()); len(got) != 0 {
		t.Errorf("problems %q", got)
	}
	got := Measure(validHistory())
	want := Figures{
		Faults: 1, Commits: 7, Synced: 2, Lost: 2, Failovers: []time.Duration{time.Second},
		Reads: 12, LongestRead: 690 * time.Millisecond, LongestBare: 10 * time.Millisecond, Healed: time.Second, Unwritten: 1001 * time.Millisecond,
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}

// Check must report exactly the violations that each case introduces.
func TestDamageIsFound(t *testing.T) {
	for _, test := range []struct {
		name   string
		damage func(*History)
		want   []string
	}{
		{"a synced commit is gone everywhere", func(h *History) {
			h.Commits[3] = synced(h.Commits[3])
		}, []string{"n1 lacks 1 commits of which a sync was answered: [{1 4}]", "n2 lacks 1 commits of which a sync was answered: [{1 4}]"}},
		{"nothing was restored", func(h *History) { h.Run.Archived = true }, []string{"app: it was not restored from the archive"}},
		{"the archive lacks a commit", func(h *History) {
			h.Run.Archived = true
			r := replica("n1", [3]int64{1, 1, 3}, [3]int64{2, 1, 1})
			r.Restored, r.Checksum = true, "other"
			h.Copies = append(h.Copies, r)
		}, []string{
			"the copies of n1 and n1, restored from the archive, differ: c0ffee and other",
			"n1, restored from the archive, lacks 1 commits of which a sync was answered: [{2 2}]",
			"n1, restored from the archive, lacks 1 commits that are in no quarantine: [{2 2}]",
		}},
		{"a commit is in no quarantine", func(h *History) {
			h.Copies[2].Rows, h.Copies[2].Commits = [][3]int64{{1, 1, 4}}, 1
		}, []string{"n1 lacks 1 commits that are in no quarantine: [{1 5}]", "n2 lacks 1 commits that are in no quarantine: [{1 5}]"}},
		{"a commit went with a file that was taken away", func(h *History) {
			h.Copies[2].Rows, h.Copies[2].Commits = [][3]int64{{1, 1, 4}}, 1
			h.Displacements = []Displacement{{"n1", "app", h.Commits[4].Note.Done, 3 * second, 0}}
		}, nil},
		{"a commit went before its file was taken away", func(h *History) {
			h.Copies[2].Rows, h.Copies[2].Commits = [][3]int64{{1, 1, 4}}, 1
			h.Displacements = []Displacement{{"n1", "app", h.Commits[4].Note.Done + 1, 3 * second, 1}, {"n2", "app", 0, 9 * second, 0}, {"n1", "other", 0, 9 * second, 0}}
		}, []string{"n1 lacks 1 commits that are in no quarantine: [{1 5}]", "n2 lacks 1 commits that are in no quarantine: [{1 5}]"}},
		{"a synced commit went with a file that was taken away", func(h *History) {
			h.Commits[4] = synced(h.Commits[4])
			h.Displacements = []Displacement{{"n1", "app", 0, 9 * second, 0}}
		}, []string{"n1 lacks 1 commits of which a sync was answered: [{1 5}]", "n2 lacks 1 commits of which a sync was answered: [{1 5}]"}},
		{"a commit of a stranger's was taken in", func(h *History) { h.Commits[0].Strange = true },
			[]string{"n1 holds 1 commits of a file that was put in its place: [{1 1}]", "n2 holds 1 commits of a file that was put in its place: [{1 1}]"}},
		{"quarantine counts too many", func(h *History) { h.Copies[2].Commits = 3 }, []string{"e1 of n1 counts 3 commits; there are 2"}},
		{"quarantine counts too few", func(h *History) { h.Copies[2].Commits = 1 }, []string{"e1 of n1 counts 1 commits; there are 2"}},
		{"quarantine counts at least too many", func(h *History) {
			h.Copies[2].Commits, h.Copies[2].Exact = 3, false
		}, []string{"e1 of n1 counts at least 3 commits; there are 2"}},
		{"quarantine counts at least one", func(h *History) { h.Copies[2].Commits, h.Copies[2].Exact = 1, false }, nil},
		{"two nodes took writes", func(h *History) { h.Windows[0].Until = 2905 * ms }, []string{"n1 and n2 both took writes for 5ms"}},
		{"two nodes took writes to different databases", func(h *History) {
			h.Windows[0].Until, h.Windows[0].Database = 2905*ms, "other"
		}, nil},
		{"a commit of a deposed primary was shipped", func(h *History) {
			h.Commits[2].Note.Intended = 5 * second
		}, []string{"1 commits were made on a node while another took writes, and were shipped: [{1 3}]"}},
		{"a reader went back in an epoch", func(h *History) {
			h.Reads[1].Looks[4][1] = 2
			h.Epochs = h.Epochs[1:]
		}, []string{"the shell reader on n2 saw 4 and then 2 in one epoch"}},
		{"a reader went back in an epoch, and what was there is kept", func(h *History) {
			h.Reads[1].Looks[4][1] = 2
			h.Epochs[0].Kept = true
		}, nil},
		{"a reader went back twice at a change of epoch with something kept", func(h *History) {
			h.Reads[0].Looks = append(h.Reads[0].Looks, observations(2800*ms, 4)...)
			kept := h.Epochs[1]
			kept.Kept = true
			h.Epochs = append(h.Epochs, kept)
		}, []string{"the go reader on n1 saw 7 and then 4 in one epoch"}},
		{"a reader went back long after the epoch had changed", func(h *History) {
			h.Reads[1].Looks = append(h.Reads[1].Looks, observations(9*second, 9, 8)...)
			h.Reads[2].Looks = append(h.Reads[2].Looks, observations(9*second, 9)...)
		}, []string{"the shell reader on n2 saw 9 and then 8 in one epoch"}},
		{"a reader went back twice at one change of epoch", func(h *History) {
			h.Reads[0].Looks = append(h.Reads[0].Looks, observations(2800*ms, 6, 5)...)
		}, []string{"the go reader on n1 saw 7 and then 6 in one epoch", "the go reader on n1 saw 6 and then 5 in one epoch"}},
		{"a reader went back twice while several epochs passed unseen", func(h *History) {
			h.Reads[0].Looks = append(h.Reads[0].Looks, observations(2800*ms, 6, 5)...)
			for i := range h.Epochs {
				if h.Epochs[i].Node == "n1" {
					h.Epochs[i].Epoch += 3
					before := h.Epochs[i]
					before.Epoch, before.After, before.By = 1, 0, 1
					h.Epochs = slices.Insert(h.Epochs, i, before)
					break
				}
			}
		}, nil},
		{"a reader waited", func(h *History) {
			h.Reads[0].Looks = append(h.Reads[0].Looks, observations(4*second, 8)...)
		}, []string{"the go reader on n1 got no answer for 1.27s"}},
		{"a reader waited on a busy machine", func(h *History) {
			h.Run.Crowded = true
			h.Reads[0].Looks = append(h.Reads[0].Looks, observations(4*second, 8)...)
		}, nil},
		{"a reader hung on a busy machine", func(h *History) {
			h.Run.Crowded = true
			h.Reads[0].Looks = append(h.Reads[0].Looks, observations(40*second, 8)...)
		}, []string{"the go reader on n1 got no answer for 37.27s"}},
		{"a reader waited, and so did bare SQLite's", func(h *History) {
			h.Reads[0].Looks = append(h.Reads[0].Looks, observations(4*second, 8)...)
			h.Reads[2].Looks = append(h.Reads[2].Looks, observations(3*second, 9)...)
		}, nil},
		{"a reader failed", func(h *History) { h.Reads[1].Error = "database disk image is malformed" }, []string{"reader on n2 failed: database disk image is malformed"}},
		{"a reader saw nothing", func(h *History) { h.Reads[1].Looks = nil }, []string{"reader on n2 has seen nothing"}},
		{"a file was gone", func(h *History) { h.Reads[1].Looks[2][1] = -1 }, []string{"reader on n2 found no file"}},
		{"a file was gone as it had to be", func(h *History) {
			h.Reads[1].Looks[2][1] = -1
			h.Exceptions = []Exception{{Node: "n2", From: 2 * second, Until: 3 * second, Reads: true}}
		}, nil},
		{"copies differ", func(h *History) { h.Copies[1].Checksum = "bad" }, []string{"the copies of n1 and n2 differ: c0ffee and bad"}},
		{"copies differ in rows", func(h *History) { h.Copies[1].Content = "abd" }, []string{"the copies of n1 and n2 differ"}},
		{"a copy was not read", func(h *History) { h.Copies = h.Copies[1:] }, []string{"1 copies were read, there are 2 nodes"}},
		{"a row nobody committed", func(h *History) {
			h.Copies[0].Rows[1][2] = 3
		}, []string{"n1 holds 1 rows that nobody committed: [{2 3}]"}},
		{"a commit that was reported as lost is in quarantine", func(h *History) {
			h.Commits[4].Note = oracle.Note{Key: h.Commits[4].Note.Key, Aborted: true, Discarded: true}
		}, nil},
		{"a commit that was reported as lost is in a replica", func(h *History) {
			h.Commits[2].Note = oracle.Note{Key: h.Commits[2].Note.Key, Aborted: true, Discarded: true}
		}, []string{"n1 holds 1 rows that nobody committed: [{1 3}]", "n2 holds 1 rows that nobody committed: [{1 3}]"}},
		{"a rolled-back transaction is in quarantine", func(h *History) {
			h.Commits[4].Note = oracle.Note{Key: h.Commits[4].Note.Key, Aborted: true}
		}, []string{"n1 in quarantine e1 holds 1 rows that nobody committed: [{1 5}]"}},
		{"a row with other content", func(h *History) {
			h.Copies[1].Wrong = [][2]int64{{1, 2}}
		}, []string{"n2 holds 1 rows with other content than was committed: [[1 2]]"}},
		{"it was never whole again", func(h *History) { h.Healed = nil }, []string{"never whole again"}},
		{"something was found while it ran", func(h *History) { h.Problems = []string{"the writer has ended"} }, []string{"the writer has ended"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			h := validHistory()
			test.damage(h)
			got := Check(h)
			if len(got) != len(test.want) {
				t.Fatalf("got %q, want %q", got, test.want)
			}
			for i := range got {
				if !strings.Contains(got[i], test.want[i]) {
					t.Errorf("got %q, want %q", got[i], test.want[i])
				}
			}
		})
	}
}

// Every kind of record survives a round trip through the file.
func TestFile(t *testing.T) {
	want := validHistory()
	want.Exceptions = []Exception{{"n1", 1, 2, true, false, "why"}}
	want.Displacements = []Displacement{{"n1", "app", 1, 2, 3}}
	want.Promotions = []Promotion{{"n2", 2, 2900 * ms}}
	want.Restarts = []Restart{{"n1", 3, "exit status 1"}}
	want.Problems = []string{"a", "b"}
	path := filepath.Join(t.TempDir(), "history")
	f, err := Create(path, want.Run)
	if err != nil {
		t.Fatal(err)
	}
	each(want.Faults, f.Fault)
	each(want.Exceptions, f.Exception)
	each(want.Displacements, f.Displacement)
	each(want.Epochs, f.Epoch)
	each(want.Promotions, f.Promotion)
	each(want.Restarts, f.Restart)
	each(want.Commits, f.Commit)
	each(want.Windows, f.Window)
	each(want.Reads, f.Reads)
	each(want.Copies, f.Copy)
	each(want.Healed, f.Healed)
	each(want.Problems, f.Problem)
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
	want.Verdict = &Verdict{Check(want), Measure(want)}
	if err := Append(path, *want.Verdict); err != nil {
		t.Fatal(err)
	}
	got, err := Read(path)
	if err != nil {
		t.Fatal(err)
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
	if _, err := Create(path, want.Run); err == nil {
		t.Error("a history was overwritten")
	}
}

func each[T any](list []T, note func(T)) {
	for _, x := range list {
		note(x)
	}
}

func TestSetRows(t *testing.T) {
	var c Copy
	c.SetRows(map[oracle.Key]uint32{{Worker: 1, Seq: 1}: 5, {Worker: 1, Seq: 2}: 5, {Worker: 1, Seq: 4}: 6, {Worker: 2, Seq: 5}: 5},
		map[oracle.Key]uint32{{Worker: 1, Seq: 1}: 5, {Worker: 1, Seq: 2}: 5, {Worker: 1, Seq: 4}: 5, {Worker: 3, Seq: 1}: 5})
	want := Copy{Rows: [][3]int64{{1, 1, 2}, {1, 4, 4}, {2, 5, 5}}, Wrong: [][2]int64{{1, 4}}}
	if !reflect.DeepEqual(c, want) {
		t.Errorf("got %+v, want %+v", c, want)
	}
}

func TestRollbackExcusesOnlyItsOwnPeriod(t *testing.T) {
	h := validHistory()
	h.Commits = append(h.Commits, synced(committed("n2", 3, 1, 5*second)))
	h.Reads = append(h.Reads, Reads{Node: "r1", Database: "app", Client: "go", Looks: observations(6*second, 9, 8)})
	h.Rewrites = []Rewrite{{Database: "app", From: 4 * second, Until: 6 * second, Rollbacks: 1}}
	if problems := Check(h); len(problems) > 0 {
		t.Errorf("after a rollback: %q", problems)
	}
	h.Commits = append(h.Commits, synced(committed("n2", 3, 2, 7*second)))
	h.Reads[len(h.Reads)-1].Looks = observations(6*second, 9, 8, 7)
	problems := strings.Join(Check(h), "\n")
	if !strings.Contains(problems, "lacks 1 commits of which a sync") || !strings.Contains(problems, "saw 8 and then 7") {
		t.Errorf("with a later loss and a second step back: %s", problems)
	}
}
