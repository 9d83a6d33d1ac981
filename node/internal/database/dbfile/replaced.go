package dbfile

import (
	"fmt"
	"path/filepath"
	"time"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/durable"
)

// replacedFor is how long the status warns after the only voter has accepted a file that may lack commits.
const replacedFor = 24 * time.Hour

// replacedNote is that warning. It is stored, because a restart does not bring the commits back.
type replacedNote struct {
	Version int       `json:"version"`
	Text    string    `json:"text"`
	Until   time.Time `json:"until"`
	// First is the last transaction before the first of the replacements that the warning covers.
	First walstream.TXID `json:"first"`
}

const replacedNoteVersion = 1

func (d *Database) replacedNotePath() string { return filepath.Join(d.Dir, "replaced.json") }

// noteReplaced warns that the file no longer continues from transaction last. what describes the evidence.
func (d *Database) noteReplaced(what string, last walstream.TXID) {
	n := replacedNote{Version: replacedNoteVersion, Until: time.Now().Add(replacedFor), First: last,
		Text: fmt.Sprintf("%s, and its content is now the database; if there is an archive, "+
			"\"lsnode rollback %s --txid %d\" restores the state before that", what, d.Name, uint64(last))}
	if earlier := d.readReplaced(); time.Now().Before(earlier.Until) && earlier.First != last {
		n.First = earlier.First
		n.Text += fmt.Sprintf(", and --txid %d the state before an earlier such change", uint64(n.First))
	}
	d.Progress.SetWarning(n.Text, n.Until)
	d.Logger.Warn("commits may have been dropped", "database", d.Name, "path", d.Path, "reason", n.Text)
	d.logNoteError(durable.WriteJSON(d.replacedNotePath(), n, 0o600))
}

// loadReplaced shows the warning of an earlier run again.
func (d *Database) loadReplaced() {
	if n := d.readReplaced(); n.Text != "" {
		d.Progress.SetWarning(n.Text, n.Until)
	}
}

// readReplaced returns the stored warning, or the zero value.
func (d *Database) readReplaced() (n replacedNote) {
	d.logNoteError(durable.ReadJSON(d.replacedNotePath(), replacedNoteVersion, &n))
	return n
}

// clearReplaced withdraws the warning.
func (d *Database) clearReplaced() {
	d.Progress.SetWarning("", time.Time{})
	d.logNoteError(durable.Remove(d.replacedNotePath()))
}

func (d *Database) logNoteError(err error) {
	if err != nil {
		d.Logger.Warn("cannot access the stored warning about a replaced file", "database", d.Name, "error", err)
	}
}
