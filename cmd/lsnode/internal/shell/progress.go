package shell

import (
	"fmt"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
)

// progress records how much of a script is committed, so that an error can say where to resume.
type progress struct {
	// settled marks how far the script has safely run: it is the last successful statement after which no
	// transaction was open. It is the zero value if there is no such statement yet.
	settled    statement
	wrote      bool  // a statement that may write was committed
	rolledBack bool  // the script itself rolled back a transaction
	changed    int64 // rows changed by committed statements

	begin          statement // statement that opened the current transaction
	pendingWrote   bool      // the open transaction has run a statement that may write
	pendingChanged int64     // rows changed by the open transaction
}

// record notes that the statement st succeeded. wasOpen and isOpen say whether a transaction was open before
// and after it.
func (p *progress) record(st statement, changed int64, wasOpen, isOpen bool) {
	if strings.HasPrefix(st.text, sqlscript.InsertRecord) { // a generated script's own bookkeeping
		changed = 0
	}
	st.text = ""
	p.pendingWrote = p.pendingWrote || st.kind == kindWrite
	p.pendingChanged += changed
	if isOpen {
		if !wasOpen {
			p.begin = st
		}
		return
	}
	if st.kind == kindRollback {
		p.rolledBack = true
	} else {
		p.wrote, p.changed = p.wrote || p.pendingWrote, p.changed+p.pendingChanged
	}
	p.settled, p.pendingWrote, p.pendingChanged = st, false, 0
}

// account describes for the user which statements of a stopped script were committed. The arguments say whether
// a transaction was open when the script stopped, and which statement failed, if any.
//
// A statement that fails outside a transaction may still have changed rows, for example under ON CONFLICT FAIL.
// The text therefore makes no promise about the effect of such a statement.
func (p *progress) account(open bool, failed *statementError) string {
	var sentences []string
	say := func(format string, values ...any) { sentences = append(sentences, fmt.Sprintf(format, values...)) }
	unknown := failed != nil && failed.lastUnknown != nil
	switch {
	case p.wrote && p.rolledBack:
		say("Everything through statement %d (line %d) was committed, except what the script rolled back.", p.settled.number, p.settled.line)
	case p.wrote:
		say("Everything through statement %d (line %d) was committed.", p.settled.number, p.settled.line)
	case unknown:
	case open:
		say("Nothing was committed.")
	default:
		say("No earlier statement committed a change.")
	}
	switch {
	case unknown:
		first := failed.at
		if open {
			first = p.begin
		}
		say("The outcome of statements %d to %d (lines %d to %d) is unknown: "+
			"check it between BEGIN IMMEDIATE and COMMIT before you run them again.",
			first.number, failed.lastUnknown.number, first.line, failed.lastUnknown.line)
	case open:
		say("The transaction that began on line %d was rolled back.", p.begin.line)
	}
	if failed != nil {
		say("The rest of the script was not run.")
	}
	return strings.Join(sentences, " ")
}
