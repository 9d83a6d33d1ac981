package state

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/walstream"
)

// taskWorld is a one-node cluster with the databases a and b. Every command passes through a snapshot.
type taskWorld struct {
	t *testing.T
	s *State
}

type txids = map[string]walstream.TXID

func newTaskWorld(t *testing.T) *taskWorld {
	w := &taskWorld{t, New()}
	w.do(Command{PutNode: &Node{ID: "n", Name: "n", Address: "n"}}, Command{AddDatabase: &AddDatabase{Name: "a"}},
		Command{AddDatabase: &AddDatabase{Name: "b"}})
	w.promote(nil)
	return w
}

func (w *taskWorld) do(commands ...Command) {
	w.t.Helper()
	for _, c := range commands {
		b, err := c.Encode()
		if err == nil {
			w.s, _, err = Apply(w.s, b)
		}
		if err == nil {
			b, err = w.s.Encode()
		}
		if err == nil {
			w.s, err = Decode(b)
		}
		if err != nil {
			w.t.Fatal(err)
		}
	}
}

func (w *taskWorld) promote(start map[string]Position) {
	w.do(Command{Candidacy: &Candidacy{Node: "n"}})
	w.do(Command{Promote: &Promote{Node: "n", Epoch: w.s.Epoch, Start: start, RewindTasks: true}})
}

func (w *taskWorld) run(from, to txids) {
	old, _ := w.s.Task("m")
	w.do(Command{BeginTask: &BeginTask{Again: true, Task: Task{ID: "m", Attempt: old.Attempt + 1, Node: "n", Epoch: w.s.Epoch, From: from}}},
		Command{EndTask: &EndTask{ID: "m", Attempt: old.Attempt + 1, End: TaskDone, To: to}})
}

func (w *taskWorld) rollBack(db string, to, at walstream.TXID) {
	w.do(Command{Rollback: &Rollback{ID: fmt.Sprint(db, at), Database: db, To: to, At: at}})
}

func (w *taskWorld) want(when string, want Effect) {
	w.t.Helper()
	task, _ := w.s.Task("m")
	if got, lacking := w.s.Effect(task); got != want {
		w.t.Errorf("%s: effect %d (lacking %v), want %d", when, got, lacking, want)
	}
}

// The effect matches a model that counts the migrations in each commit's content. Only the rollbacks that
// RollbackAffectsTasks selects are recorded, and some are interrupted before or after their commit.
func TestEffectMatchesContent(t *testing.T) {
	for seed := range uint64(30) {
		random, w := rand.New(rand.NewPCG(seed, 0)), newTaskWorld(t)
		content, runs, exact := []int{0, 0}, 0, true // the number of migrations, by TXID
		for step := range 30 {
			last := walstream.TXID(len(content) - 1)
			switch to := walstream.TXID(1 + random.IntN(int(last))); {
			case to == last || random.IntN(3) == 0:
				content = append(content, content[last])
			case content[last] == 0 && random.IntN(2) == 0:
				w.run(txids{"a": last}, txids{"a": last + 1})
				content, runs = append(content, 1), runs+1
			case !w.s.RollbackAffectsTasks("a", to):
				content = append(content, content[to])
			case seed%2 == 0 && random.IntN(4) == 0:
				w.do(Command{Rollback: &Rollback{ID: fmt.Sprint(step), Database: "a", To: to, At: last + 1, Pending: true}})
				content, exact = append(content, content[[]walstream.TXID{to, last}[random.IntN(2)]]), false
			default:
				w.rollBack("a", to, last+1)
				content = append(content, content[to])
			}
			task, tried := w.s.Task("m")
			got, _ := w.s.Effect(task)
			want := []Effect{EffectUndone, EffectApplied}[content[len(content)-1]]
			if tried && got != want && (got != EffectPartial || exact && runs <= maxSpansPerTask) {
				t.Fatalf("seed %d, step %d: effect %d, want %d; content %v, %+v", seed, step, got, want, content, w.s.TaskHistory())
			}
		}
	}
}

func TestEffectOfTaskFromOlderVersion(t *testing.T) {
	w := newTaskWorld(t)
	at := func(txid walstream.TXID) string { return Position{Epoch: 1, TXID: txid, Checksum: 1}.Bookmark() }
	w.s.Tasks = []Task{{ID: "m", Attempt: 1, Epoch: 1, End: TaskDone,
		Before: map[string]string{"a": at(3), "b": at(7)}, After: map[string]string{"a": at(5), "b": at(7)}}}
	w.want("after the upgrade", EffectApplied)
	if w.s.RollbackAffectsTasks("a", 5) || w.s.RollbackAffectsTasks("b", 1) || w.s.FeatureLevel() != feature.Tasks {
		t.Error("an unrelated rollback would prevent a downgrade")
	}
	if undone, _ := w.s.UndoneBy("a", 3); len(undone) != 1 {
		t.Errorf("the rollback undoes %v", undone)
	}
	w.rollBack("a", 4, 6)
	w.want("after a rollback into the task", EffectPartial)
	w.rollBack("a", 3, 7)
	w.want("after a rollback past the task", EffectUndone)
	if undone, _ := w.s.UndoneBy("a", 2); len(undone) != 0 || w.s.FeatureLevel() != feature.Reported {
		t.Errorf("another rollback undoes %v; feature level %d", undone, w.s.FeatureLevel())
	}
}

// The operator may have repeated by hand a task that an older version's recovery had discarded.
func TestRecoveryByOlderVersionUndoesNoTask(t *testing.T) {
	w := newTaskWorld(t)
	w.run(txids{"a": 2}, txids{"a": 4})
	var err error
	if w.s, err = w.s.Recover("n", 0); err != nil {
		t.Fatal(err)
	}
	w.do(Command{Candidacy: &Candidacy{Node: "n"}})
	w.do(Command{Promote: &Promote{Node: "n", Epoch: w.s.Epoch, Start: map[string]Position{"a": {Epoch: 1, TXID: 2}}}})
	w.want("after replaying the older version's log", EffectApplied)
}

func TestEffectOnDeletedDatabase(t *testing.T) {
	w := newTaskWorld(t)
	w.run(txids{"a": 1, "b": 1}, txids{"a": 2, "b": 2})
	w.do(Command{RemoveDatabase: &RemoveDatabase{Name: "b"}})
	w.want("unregistered", EffectApplied)
	w.rollBack("a", 1, 3)
	w.want("unregistered, and the rest rolled back", EffectPartial)
	w.do(Command{DeleteDatabase: &DeleteDatabase{Name: "b", End: Position{Epoch: 1, TXID: 2}}})
	w.want("deleted", EffectUndone)
	w.do(Command{AddDatabase: &AddDatabase{Name: "b"}}) // perhaps the same file again
	w.want("name reused", EffectPartial)
}

// "lsnode recover" and a disaster recovery discard commits, whose TXIDs are then used again.
func TestEffectAfterRecovery(t *testing.T) {
	for end, want := range map[walstream.TXID]Effect{1: EffectUndone, 2: EffectUndone, 3: EffectPartial, 4: EffectApplied, 5: EffectUndone} {
		w := newTaskWorld(t)
		w.run(txids{"a": 2}, txids{"a": 4})
		w.rollBack("a", 1, 5)
		ends := map[string]Position{"a": {Epoch: 1, TXID: end}}
		restored := &taskWorld{t, w.s.TaskHistory().Restored(ends, nil, false).State()}
		restored.want(fmt.Sprint("restored to ", end), want)
		if task := w.s.TaskHistory().Restored(ends, nil, true).Tasks[0]; task.InDoubt != (want != EffectApplied) {
			t.Errorf("restored to %d with an outdated record: in doubt: %t", end, task.InDoubt)
		}
		var err error
		if w.s, err = w.s.Recover("n", 0); err != nil {
			t.Fatal(err)
		}
		w.promote(ends)
		w.promote(map[string]Position{"a": {Epoch: walstream.Epoch(w.s.Epoch), TXID: 9}})
		w.want(fmt.Sprint("recovered at ", end), want)
	}
	for skipped, want := range map[bool]Effect{true: EffectApplied, false: EffectPartial} {
		w := newTaskWorld(t)
		w.run(txids{}, txids{"a": 4})
		w.s = w.s.TaskHistory().Restored(nil, func(string) bool { return skipped }, false).State()
		w.want(fmt.Sprint("not restored; skipped: ", skipped), want)
	}
}
