package dbfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/internal/sys/durable"
	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/internal/sys/vtime"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/walstream"
)

// replacedFor is how long the status warns that a replaced file may lack commits.
const replacedFor = 24 * time.Hour

// replacedNote is that warning. It is stored, because a restart does not bring the commits back.
type replacedNote struct {
	Version int       `json:"version"`
	Text    string    `json:"text"`
	Code    api.Code  `json:"code,omitempty"`
	Until   time.Time `json:"until"`
	// First is the last transaction before the first of the replacements that the warning covers.
	First walstream.TXID `json:"first"`
	// Abandoned is the last epoch that an earlier version has reported as abandoned; see [LossWarning.upgradeLocked].
	Abandoned walstream.Epoch `json:"abandoned,omitempty"`
}

const replacedNoteVersion = 1

// LossWarning shows a replacedNote and an abandonedNote in a database's status, and stores them. It is safe for
// concurrent use.
type LossWarning struct {
	node     *Shared
	name     string
	at       *Location
	progress *Progress

	mu        vtime.Mutex    // guards the stored notes and abandoned
	abandoned *abandonedNote // nil until it is first needed
}

func (w *LossWarning) path() string { return filepath.Join(w.at.Dir, "replaced.json") }

// unreported has the last transaction before each loss whose warning is not stored yet.
func (w *LossWarning) unreported() txidMarker { return txidMarker{w.at.Dir, "unreported-loss-"} }

// expectLoss is called before a file that has lost commits is logged after transaction last. From then on, the file matches
// the log, so a kill or a full disk could otherwise leave no trace of the loss.
func (w *LossWarning) expectLoss(last walstream.TXID) {
	w.logError(w.unreported().create(last))
}

// repeatUnstored warns again of the recent losses that were logged without a stored warning. The log ends at end.
func (w *LossWarning) repeatUnstored(end walstream.TXID) {
	for _, last := range w.unreported().list() {
		path := w.unreported().path(last)
		if marker, err := os.Stat(path); err == nil && last < end && time.Since(marker.ModTime()) < replacedFor {
			w.noteReplaced(api.CodeCommitsLost, "the file lost commits", last)
		} else {
			w.logError(durable.Remove(path))
		}
	}
}

// noteReplaced warns that the file no longer continues from transaction last. what describes the evidence.
func (w *LossWarning) noteReplaced(code api.Code, what string, last walstream.TXID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	earlier := w.read()
	n := replacedNote{Code: code, First: last,
		Text: fmt.Sprintf("%s, and its content is now the database; if there is an archive, "+
			"\"lsnode rollback %s\" restores the state before that", what, shellword.Arguments(w.name, fmt.Sprint("--txid ", uint64(last))))}
	if time.Now().Before(earlier.Until) && earlier.First != 0 && earlier.First != last {
		n.First = earlier.First
		n.Text += fmt.Sprintf(", and --txid %d the state before an earlier such change", uint64(n.First))
	}
	n.Text += "; a rollback discards the rows that only the present file has, and all later commits"
	if w.warnLocked(n) {
		w.logError(durable.Remove(w.unreported().path(last)))
	}
}

// noteRenamed warns that a file was renamed instead of quarantined. It may hold the only copy of its commits.
func (w *LossWarning) noteRenamed() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.logError(durable.MkdirAll(w.at.Dir)) // it may not exist before the first replica
	w.warnLocked(replacedNote{Code: api.CodeRenamedAside,
		Text: fmt.Sprintf("another file was in the replica's way and could not be quarantined, so it was renamed to %s.replaced-*",
			w.at.Target())})
}

// warnLocked shows and stores a warning. The caller holds w.mu.
func (w *LossWarning) warnLocked(n replacedNote) (stored bool) {
	w.abandonedLocked() // before n overwrites an earlier version's note
	n.Version, n.Until = replacedNoteVersion, time.Now().Add(replacedFor)
	w.progress.SetWarning(n.Code, n.Text, n.Until)
	w.node.Logger.Warn("commits may have been dropped", "database", w.name, "path", w.at.Path, "reason", n.Text)
	err := durable.WriteJSON(w.path(), n, 0o600)
	w.logError(err)
	return err == nil
}

// load shows the warning of an earlier run again.
func (w *LossWarning) load() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.abandonedLocked()
	if n := w.read(); n.Text != "" {
		w.progress.SetWarning(n.Code, n.Text, n.Until)
	}
}

// read returns the stored warning, or the zero value.
func (w *LossWarning) read() (n replacedNote) {
	w.logError(durable.ReadJSON(w.path(), replacedNoteVersion, &n))
	return n
}

// Accept withdraws both warnings, and reports whether there was one.
func (w *LossWarning) Accept() (warned bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	warned = len(w.abandonedLocked().Unaccepted) > 0
	now := time.Now()
	warned = warned || now.Before(w.read().Until) || w.progress.Status(w.name, w.at.Path, now).Warning != "" // a full disk stores no warning
	return warned, errors.Join(w.clearReplacedLocked(), w.acceptAbandonedLocked())
}

// clearReplaced withdraws the warning about a replaced file. A rollback does that, but returns no abandoned commit.
func (w *LossWarning) clearReplaced() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.abandonedLocked()
	return w.clearReplacedLocked()
}

func (w *LossWarning) clearReplacedLocked() (err error) {
	w.progress.SetWarning("", "", time.Time{})
	if w.read().Text != "" {
		err = durable.WriteJSON(w.path(), replacedNote{Version: replacedNoteVersion}, 0o600)
	}
	return errors.Join(err, w.unreported().removeAll())
}

func (w *LossWarning) logError(err error) {
	if err != nil {
		w.node.Logger.Warn("cannot access the stored warning about a replaced file", "database", w.name, "error", err)
	}
}
