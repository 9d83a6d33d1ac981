package state

import (
	"errors"
	"fmt"
	"strings"
	"testing"
)

func beginTaskOf(id string, attempt, epoch uint64, databases ...string) Command {
	before := map[string]string{}
	for _, db := range databases {
		before[db] = "bookmark"
	}
	return Command{BeginTask: &BeginTask{Task: Task{ID: id, Attempt: attempt, Epoch: epoch, Node: fmt.Sprintf("id-n%d", epoch), Before: before}}}
}

func endTaskOf(id string, attempt uint64, end TaskEnd) Command {
	return Command{EndTask: &EndTask{ID: id, Attempt: attempt, End: end, After: map[string]string{"app": "after"}}}
}

// describeTasks returns a one-line summary of the tasks.
func describeTasks(s *State) string {
	var all []string
	for _, t := range s.Tasks {
		how := string(t.End)
		if s.TaskRuns(t) {
			how = "runs"
		}
		all = append(all, fmt.Sprintf("%s/%d %s", t.ID, t.Attempt, how))
	}
	return strings.Join(all, ", ")
}

func TestTasks(t *testing.T) {
	next := []Command{candidacy("n2"), promote(2, "n2", Position{})}
	for name, tt := range map[string]struct {
		do      []Command
		want    string
		refused error // expected error of the last command
	}{
		"begun":                      {[]Command{beginTaskOf("a", 1, 1, "app")}, "a/1 runs", nil},
		"begun twice":                {[]Command{beginTaskOf("a", 1, 1, "app"), beginTaskOf("a", 1, 1, "app")}, "a/1 runs", ErrTaskBusy},
		"again while it runs":        {[]Command{beginTaskOf("a", 1, 1, "app"), beginTaskOf("a", 2, 1, "app")}, "a/1 runs", ErrTaskBusy},
		"another on the same":        {[]Command{beginTaskOf("a", 1, 1, "app", "x"), beginTaskOf("b", 1, 1, "x")}, "a/1 runs", ErrTaskBusy},
		"another on any":             {[]Command{beginTaskOf("a", 1, 1, "app"), beginTaskOf("b", 1, 1)}, "a/1 runs", ErrTaskBusy},
		"another beside it":          {[]Command{beginTaskOf("a", 1, 1, "app"), beginTaskOf("b", 1, 1, "x")}, "a/1 runs, b/1 runs", nil},
		"done":                       {[]Command{beginTaskOf("a", 1, 1, "app"), endTaskOf("a", 1, TaskDone)}, "a/1 done", nil},
		"once done never again":      {[]Command{beginTaskOf("a", 1, 1, "app"), endTaskOf("a", 1, TaskDone), beginTaskOf("a", 2, 1, "app")}, "a/1 done", ErrTaskBusy},
		"failed, and again":          {[]Command{beginTaskOf("a", 1, 1, "app"), endTaskOf("a", 1, TaskFailed), beginTaskOf("a", 2, 1, "app")}, "a/2 runs", nil},
		"what comes late changes no": {[]Command{beginTaskOf("a", 1, 1, "app"), endTaskOf("a", 1, TaskFailed), endTaskOf("a", 1, TaskDone)}, "a/1 failed", nil},
		"an end of nothing":          {[]Command{endTaskOf("a", 1, TaskDone)}, "", nil},
		"by who is not primary":      {[]Command{beginTaskOf("a", 1, 2, "app")}, "", ErrStaleEpoch},
		"cut off by a failover":      {append([]Command{beginTaskOf("a", 1, 1, "app")}, next...), "a/1 ", nil},
		"not done any more":          {append([]Command{beginTaskOf("a", 1, 1, "app")}, append(next, endTaskOf("a", 1, TaskDone))...), "a/1 ", ErrStaleEpoch},
		"again by the next primary":  {append([]Command{beginTaskOf("a", 1, 1, "app")}, append(next, beginTaskOf("a", 2, 2, "app"))...), "a/2 runs", nil},
	} {
		t.Run(name, func(t *testing.T) {
			s := mustApply(t, cluster(t), candidacy("n1"), promote(1, "n1", Position{}))
			var err error
			for i, c := range tt.do {
				entry, bad := c.Encode()
				if bad != nil {
					t.Fatal(bad)
				}
				if s, _, err = Apply(s, entry); err != nil && i < len(tt.do)-1 {
					t.Fatalf("command %d: %v", i, err)
				}
			}
			if !errors.Is(err, tt.refused) || (err == nil) != (tt.refused == nil) {
				t.Errorf("refused with %v, want %v", err, tt.refused)
			}
			if got := describeTasks(s); got != tt.want {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}

// The cluster state drops old tasks to limit its size, but keeps a running task however many tasks follow it.
func TestTasksAreBounded(t *testing.T) {
	s := mustApply(t, cluster(t), candidacy("n1"), promote(1, "n1", Position{}), beginTaskOf("runs", 1, 1, "app"))
	var many []string
	for i := range MaxTaskDatabases {
		many = append(many, fmt.Sprint("db", i))
	}
	const most = MaxTasks / (MaxTaskDatabases + 1)
	for i := range 2 * most {
		id := fmt.Sprint(i)
		if err := errors.Join(s.beginTask(*beginTaskOf(id, 1, 1, many...).BeginTask), s.endTask(*endTaskOf(id, 1, TaskDone).EndTask)); err != nil {
			t.Fatal(err)
		}
	}
	if _, ok := s.Task("runs"); !ok || len(s.Tasks) != most+1 || s.Tasks[most].ID != fmt.Sprint(2*most-1) {
		t.Errorf("%d are kept, the running one: %v", len(s.Tasks), ok)
	}
}

// A task is the record of a command that runs once per cluster, such as a migration. Older binaries would drop
// tasks from a Raft snapshot, so a snapshot with tasks gets a higher format version, which those binaries
// reject. The same state without tasks is still written as version 1.
func TestTasksInSnapshots(t *testing.T) {
	s := mustApply(t, cluster(t), candidacy("n1"), promote(1, "n1", Position{}))
	for _, want := range []string{`"version":1,`, `"version":2,`} {
		b, err := s.Encode()
		if err != nil || !strings.Contains(string(b), want) {
			t.Errorf("%s, %v: want %s", b, err, want)
		}
		again, err := Decode(b)
		if err != nil || describeTasks(again) != describeTasks(s) {
			t.Errorf("decoded %+v, %v", again, err)
		}
		s = mustApply(t, again, beginTaskOf(want, 1, 1, "app"), endTaskOf(want, 1, TaskDone))
	}
}
