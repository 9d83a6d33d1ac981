package dbfile

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/walstream"
)

// abandonedNote records the archived epochs with commits that the database lacks, as after a start from an older disk.
// Only the archive may have those commits, so the note lasts until an operator accepts it.
type abandonedNote struct {
	Version int `json:"version"`
	// Last is the highest epoch that was reported. It outlasts the warning, because a later term or another destination
	// may report that epoch again.
	Last       walstream.Epoch   `json:"last"`
	Unaccepted []walstream.Epoch `json:"unaccepted,omitempty"` // ascending
}

const (
	abandonedNoteVersion = 1
	abandonedPhrase      = "the archive has commits that the database lacks"
)

// text returns the warning for the named database, or "".
func (n abandonedNote) text(name string) string {
	if len(n.Unaccepted) == 0 {
		return ""
	}
	last := len(n.Unaccepted) - 1
	text := fmt.Sprintf("%s, as after a reset to a disk image or a start without its volume; \"lsnode restore %s\" returns them",
		abandonedPhrase, shellword.Arguments(name, fmt.Sprintf("--epoch %d -o FILE", uint64(n.Unaccepted[last]))))
	for _, epoch := range slices.Backward(n.Unaccepted[:last]) {
		text += fmt.Sprintf(", and --epoch %d earlier ones", uint64(epoch))
	}
	return text
}

func (w *LossWarning) abandonedPath() string { return filepath.Join(w.at.Dir, "abandoned.json") }

// NoteAbandoned warns that an archived epoch has commits that the database lacks.
func (w *LossWarning) NoteAbandoned(epoch walstream.Epoch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	n := w.abandonedLocked()
	if epoch <= n.Last {
		return
	}
	n = abandonedNote{Last: epoch, Unaccepted: append(slices.Clone(n.Unaccepted), epoch)}
	w.showAbandonedLocked(n)
	w.node.Logger.Warn("commits may have been dropped", "database", w.name, "path", w.at.Path, "reason", n.text(w.name))
	w.logError(w.storeAbandoned(n))
}

// Unaccepted returns the abandoned epochs that [LossWarning.Accept] has not covered, in ascending order.
func (w *LossWarning) Unaccepted() []walstream.Epoch {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Clone(w.abandonedLocked().Unaccepted)
}

func (w *LossWarning) acceptAbandonedLocked() error {
	n := w.abandonedLocked()
	if len(n.Unaccepted) == 0 {
		return nil
	}
	n.Unaccepted = nil
	if err := w.storeAbandoned(n); err != nil {
		return err
	}
	w.showAbandonedLocked(n)
	return nil
}

// abandonedLocked returns the note, which it loads and shows at the first call.
func (w *LossWarning) abandonedLocked() abandonedNote {
	if w.abandoned == nil {
		var n abandonedNote
		w.logError(durable.ReadJSON(w.abandonedPath(), abandonedNoteVersion, &n))
		w.showAbandonedLocked(w.upgradeLocked(n))
	}
	return *w.abandoned
}

// upgradeLocked moves an epoch that an earlier version has stored in the replacedNote to n. If that warning has ended,
// the epoch counts as accepted, because its commits may have expired.
func (w *LossWarning) upgradeLocked(n abandonedNote) abandonedNote {
	old := w.read()
	if old.Abandoned <= n.Last {
		return n
	}
	n.Last = old.Abandoned
	pending := strings.HasPrefix(old.Text, abandonedPhrase) && time.Now().Before(old.Until)
	if pending {
		n.Unaccepted = append(n.Unaccepted, old.Abandoned)
	}
	err := w.storeAbandoned(n)
	if err == nil && pending {
		err = durable.Remove(w.path())
	}
	w.logError(err)
	return n
}

func (w *LossWarning) showAbandonedLocked(n abandonedNote) {
	w.abandoned = &n
	w.progress.setAbandoned(n.text(w.name))
}

func (w *LossWarning) storeAbandoned(n abandonedNote) error {
	n.Version = abandonedNoteVersion
	return durable.WriteJSON(w.abandonedPath(), n, 0o600)
}
