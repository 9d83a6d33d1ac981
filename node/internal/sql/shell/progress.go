package shell

import (
	"fmt"
	"strings"
)

// progress records how much of a script is committed, so that an error can say where to resume.
type progress struct {
	// settled is the latest successful statement that left no transaction open. Its number is 0 if there is
	// none.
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

// account returns sentences that tell the user which statements of a script were committed. Call it after the
// script has stopped. The open argument says whether a transaction was open at that point. The failed argument
// is nil if no statement failed.
//
// If a statement failed outside a transaction, account does not claim that it changed nothing. Under ON
// CONFLICT FAIL, SQLite keeps the rows that the statement has already changed.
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
		say("The outcome of statements %d to %d (lines %d to %d) is unknown: check the database before you run them again.",
			first.number, failed.lastUnknown.number, first.line, failed.lastUnknown.line)
	case open:
		say("The transaction that began on line %d was rolled back.", p.begin.line)
	}
	if failed != nil {
		say("The rest of the script was not run.")
	}
	return strings.Join(sentences, " ")
}
