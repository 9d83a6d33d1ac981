package dbfile

import (
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// loadWarning returns the warning that a node finds in a state directory when it starts.
func loadWarning(dir string) *LossWarning {
	w := &LossWarning{node: &Shared{Logger: slog.New(slog.DiscardHandler)}, name: "app", at: &Location{Dir: dir}, progress: NewProgress()}
	w.load()
	return w
}

func (w *LossWarning) shownIn(d time.Duration) string {
	return w.progress.Status(w.name, "", time.Now().Add(d)).Warning
}

func TestLossWarningSurvivesRestartsForADay(t *testing.T) {
	dir := t.TempDir()
	loadWarning(dir).noteReplaced("", "the file was replaced", 4)
	loadWarning(dir).noteReplaced("", "the file was replaced", 9)
	w := loadWarning(dir)
	for _, want := range []string{"--txid 4", "--txid 9"} {
		if got := w.shownIn(0); !strings.Contains(got, want) {
			t.Errorf("warning = %q, want %q in it", got, want)
		}
	}
	if got := w.shownIn(replacedFor); got != "" {
		t.Errorf("warning after a day = %q, want none", got)
	}
}

func TestAcceptedEpochIsNotReportedAgain(t *testing.T) {
	dir := t.TempDir()
	loadWarning(dir).NoteAbandoned(3)
	warned, err := loadWarning(dir).Accept()
	testenv.Must(t, err)
	if !warned {
		t.Error("Clear() found no warning")
	}
	w := loadWarning(dir)
	w.NoteAbandoned(3)
	if got := w.shownIn(0); got != "" {
		t.Errorf("warning for the same epoch = %q, want none", got)
	}
	w.NoteAbandoned(4)
	if w.shownIn(0) == "" {
		t.Error("a later epoch is not reported")
	}
}

func TestAbandonedEpochsAreReportedUntilAccepted(t *testing.T) {
	dir := t.TempDir()
	loadWarning(dir).NoteAbandoned(3)
	loadWarning(dir).NoteAbandoned(20)
	w := loadWarning(dir)
	w.noteReplaced("", "the file was replaced", 4)
	if got := w.shownIn(0); !strings.Contains(got, "--txid 4") || !strings.Contains(got, "--epoch 20") {
		t.Errorf("warning = %q, want the replaced file and the abandoned epoch", got)
	}
	testenv.Must(t, w.clearReplaced())
	w = loadWarning(dir)
	if got := w.shownIn(1000 * replacedFor); !strings.Contains(got, "--epoch 20") || !strings.Contains(got, "--epoch 3") {
		t.Errorf("warning after a rollback and years = %q, want both epochs", got)
	}
	if got, want := w.Unaccepted(), []walstream.Epoch{3, 20}; !slices.Equal(got, want) {
		t.Errorf("Unaccepted() = %v, want %v", got, want)
	}
	_, err := w.Accept()
	testenv.Must(t, err)
	if got := loadWarning(dir).Unaccepted(); len(got) > 0 {
		t.Errorf("Unaccepted() after Accept = %v, want none", got)
	}
}

func TestAbandonedEpochOfAnEarlierVersionIsTakenOver(t *testing.T) {
	for name, c := range map[string]struct {
		note replacedNote
		want []walstream.Epoch
	}{
		"pending":  {replacedNote{Text: abandonedPhrase, Until: time.Now().Add(time.Hour)}, []walstream.Epoch{3}},
		"ended":    {replacedNote{Text: abandonedPhrase, Until: time.Now().Add(-time.Hour)}, nil},
		"accepted": {replacedNote{}, nil},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			c.note.Version, c.note.Abandoned = 1, 3
			testenv.Must(t, durable.WriteJSON(filepath.Join(dir, "replaced.json"), c.note, 0o600))
			if got := strings.Count(loadWarning(dir).shownIn(0), abandonedPhrase); got != len(c.want) {
				t.Errorf("the status has %d warnings, want %d", got, len(c.want))
			}
			w := loadWarning(dir)
			w.NoteAbandoned(3)
			if got := w.Unaccepted(); !slices.Equal(got, c.want) {
				t.Errorf("Unaccepted() = %v, want %v", got, c.want)
			}
		})
	}
}
