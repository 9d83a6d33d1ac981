package state

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// ErrTaskBusy means that a run-once task, such as a schema migration, cannot start. The task is already
// running, has already succeeded, or conflicts with another running task. The error is also returned if the
// request does not have the task's next attempt number.
var ErrTaskBusy = errors.New("a task is running or has already run")

// These limits keep the history of run-once tasks, such as schema migrations, small. Each task counts as one
// entry, plus one for each database whose starting position it records. When the total exceeds MaxTasks, the
// oldest tasks that are not running are forgotten.
const (
	MaxTasks         = 4096
	MaxTaskDatabases = 64
	maxTaskText      = 512
)

// TaskEnd is the outcome of a task.
type TaskEnd string

// Task outcomes. A task without an outcome is running or was interrupted; see [State.TaskRuns].
const (
	TaskDone   TaskEnd = "done"
	TaskFailed TaskEnd = "failed" // the command exited with a non-zero status
	TaskCutOff TaskEnd = "cut-off"
)

// Task is a command that runs once per cluster, on the primary, such as a schema migration.
type Task struct {
	ID      string    `json:"id"`
	Command string    `json:"command"` // the command line, for display
	Digest  string    `json:"digest"`  // hash of the full command
	Attempt uint64    `json:"attempt"` // starts at 1
	Node    string    `json:"node"`    // ID of the node on whose host the task runs
	Name    string    `json:"name"`    // name of the node that runs the task, when the task started
	Epoch   uint64    `json:"epoch"`   // epoch in which the task runs
	Began   time.Time `json:"began"`
	Ended   time.Time `json:"ended,omitzero"`
	End     TaskEnd   `json:"end,omitempty"`
	Status  int       `json:"status,omitempty"` // exit status of a failed command
	// The Before field maps each of the task's databases to its last commit when the task started. The After
	// field does the same for the task's successful end. Each commit is encoded as a bookmark string.
	//
	// A database that did not exist yet maps to "". A map is left empty if it would exceed MaxTaskDatabases
	// entries.
	Before map[string]string `json:"before,omitempty"`
	After  map[string]string `json:"after,omitempty"`
	// A task with more than MaxTaskDatabases databases does not record a starting position for each. Instead,
	// the Contents field holds a single checksum of all those databases at the task's start, so that changes
	// can be detected. For other tasks, the field is empty.
	Contents string `json:"contents,omitempty"`

	// Older binaries drop the remaining fields. The task then stays done, unless its bookmarks show that a rollback
	// has undone it.

	// From maps each database to its last TXID before an unfinished attempt, or before the first of several that
	// have left changes. Read it with [Task.Start].
	From map[string]walstream.TXID `json:"from,omitzero"`
	// Changes maps each database that the task has changed to the commits of its successful attempts; see
	// [State.Effect].
	Changes map[string][]Span `json:"changes,omitzero"`
	Rewinds uint64            `json:"rewinds,omitempty"` // State.Rewinds when the attempt began
	Dir     string            `json:"dir,omitempty"`     // working directory of the attempt
	Dirs    []string          `json:"dirs,omitempty"`    // the most recent directories in which the task has succeeded
	// InDoubt means that a disaster recovery could not tell how the attempt ended, or whether it was the last one.
	InDoubt bool `json:"inDoubt,omitempty"`
	// Portable is the release's checksum without the host's interpreter, if ID is a checksum that covers one.
	Portable string `json:"portable,omitempty"`
	// SupersededBy is the ID of a later release, if the attempt is a return to an earlier one. Such an attempt is
	// recorded as done even if its command fails. The field is cleared only if the command succeeds.
	SupersededBy string `json:"supersededBy,omitempty"`
	// Unchanged means that the attempt has ended with its databases as they were at its start, so that there is nothing to undo.
	Unchanged bool `json:"unchanged,omitempty"`
}

// BeginTask is the Raft command that starts an attempt at a run-once task, such as a schema migration.
// Task.Node and Task.Epoch must match the current primary.
type BeginTask struct {
	Task Task `json:"task"`
	// Again allows repeating a task that has succeeded.
	Again bool `json:"again,omitempty"`
}

// EndTask is the Raft command that records the outcome of a run-once task, such as a schema migration. Only the
// first outcome of each attempt counts.
//
// A report of success is rejected if the epoch has changed since the attempt began, because a failover may have
// discarded the attempt's commits.
type EndTask struct {
	ID      string            `json:"id"`
	Attempt uint64            `json:"attempt"`
	End     TaskEnd           `json:"end"`
	Status  int               `json:"status,omitempty"`
	At      time.Time         `json:"at"`
	After   map[string]string `json:"after,omitempty"`
	// To maps the databases to their last TXIDs after a success. Unlike After, it has no limit.
	To map[string]walstream.TXID `json:"to,omitempty"`
	// Unchanged sets [Task].Unchanged.
	Unchanged bool `json:"unchanged,omitempty"`
}

// Task returns the newest attempt at a task, and whether there was one.
func (s *State) Task(id string) (Task, bool) {
	if i := s.taskIndex(id); i >= 0 {
		return s.Tasks[i], true
	}
	return Task{}, false
}

func (s *State) taskIndex(id string) int {
	return slices.IndexFunc(s.Tasks, func(t Task) bool { return t.ID == id })
}

// TaskRuns reports whether t is running. A task from an earlier epoch counts as interrupted even if no
// outcome was recorded.
func (s *State) TaskRuns(t Task) bool {
	return t.ID != "" && t.End == "" && t.Epoch == s.Primary.Epoch
}

// TaskRival returns a running task that would conflict with starting task id. A task is a run-once command,
// such as a schema migration. Two tasks conflict if they share a database. A task with an empty database list
// conflicts with every other task.
func (s *State) TaskRival(id string, databases map[string]string) (Task, bool) {
	for _, t := range s.Tasks {
		if t.ID == id || !s.TaskRuns(t) {
			continue
		}
		common := len(t.Before) == 0 || len(databases) == 0
		for db := range databases {
			_, both := t.Before[db]
			common = common || both
		}
		if common {
			return t, true
		}
	}
	return Task{}, false
}

func (s *State) beginTask(c BeginTask) error {
	t := c.Task
	if t.ID == "" || len(t.ID) > maxTaskText || len(t.Command) > maxTaskText || len(t.Digest) > maxTaskText ||
		len(t.Contents) > maxTaskText || len(t.Dir) > maxTaskText || len(t.Before) > MaxTaskDatabases {
		return fmt.Errorf("start task %.64q: %w: it needs an ID, text fields within the length limit, and at most %d databases",
			t.ID, ErrInvalid,
			MaxTaskDatabases)
	}
	if t.Epoch != s.Primary.Epoch || t.Node != s.Primary.Node {
		return fmt.Errorf("start task %s in epoch %d: %w: the current epoch is %d", t.ID, t.Epoch, ErrStaleEpoch, s.Primary.Epoch)
	}
	old, _ := s.Task(t.ID)
	if old.End == TaskDone && !c.Again || s.TaskRuns(old) || t.Attempt != old.Attempt+1 {
		return fmt.Errorf("start attempt %d of task %s: %w", t.Attempt, t.ID, ErrTaskBusy)
	}
	if rival, ok := s.TaskRival(t.ID, t.Before); ok {
		return fmt.Errorf("start task %s: %w: %s", t.ID, ErrTaskBusy, rival.ID)
	}
	t.Name, t.End, t.Ended, t.Status, t.After = s.Nodes[t.Node].Name, "", time.Time{}, 0, nil
	t.Changes, t.Dirs, t.Rewinds, t.InDoubt = old.spans(), old.Dirs, s.Rewinds, false
	s.Tasks = slices.DeleteFunc(slices.Clone(s.Tasks), func(o Task) bool { return o.ID == t.ID })
	s.Tasks = append(s.Tasks, t)
	s.trimTasks()
	s.trimSpans()
	return nil
}

// trimTasks drops the oldest tasks beyond MaxTasks, except running ones.
func (s *State) trimTasks() {
	size := 0
	for i := len(s.Tasks) - 1; i >= 0; i-- {
		size += 1 + len(s.Tasks[i].Before)
		if size > MaxTasks && !s.TaskRuns(s.Tasks[i]) {
			s.Tasks = slices.Delete(s.Tasks, i, i+1)
		}
	}
}

func (s *State) endTask(c EndTask) error {
	i := s.taskIndex(c.ID)
	if i < 0 || s.Tasks[i].Attempt != c.Attempt || s.Tasks[i].End != "" {
		return nil
	}
	t := s.Tasks[i]
	switch c.End {
	case TaskDone:
		if !s.TaskRuns(t) {
			return fmt.Errorf("finish task %s of epoch %d: %w: the current epoch is %d", t.ID, t.Epoch, ErrStaleEpoch,
				s.Primary.Epoch)
		}
		if len(c.After) > MaxTaskDatabases {
			return fmt.Errorf("finish task %s: %w: it has %d databases", t.ID, ErrInvalid, len(c.After))
		}
		if c.To == nil { // an older binary proposed the command
			c.To = txidsOf(c.After)
		}
		t.After, t.Changes, t.From = c.After, s.changesAfter(t, c.To), nil
		if c.Status == 0 {
			t.SupersededBy = ""
		}
		if t.Dir != "" && !slices.Contains(t.Dirs, t.Dir) {
			t.Dirs = append(slices.Clone(t.Dirs[max(0, len(t.Dirs)+1-maxTaskDirs):]), t.Dir)
		}
	case TaskFailed:
		t.Status = c.Status
	case TaskCutOff:
	default:
		return fmt.Errorf("finish task %s: %w outcome %.64q", t.ID, ErrInvalid, c.End)
	}
	t.End, t.Ended, t.Unchanged = c.End, c.At, c.Unchanged
	s.Tasks = slices.Clone(s.Tasks)
	s.Tasks[i] = t
	return nil
}
