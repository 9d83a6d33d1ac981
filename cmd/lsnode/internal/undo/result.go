package undo

import (
	"fmt"
	"io"
	"math"
	"strings"
	"time"

	"github.com/lsnode/lsnode/cmd/lsnode/internal/replay"
	"github.com/lsnode/lsnode/internal/optional/sql/sqlscript"
	"github.com/lsnode/lsnode/walstream"
)

// Result is the generated SQL, and an account of it.
type Result struct {
	First, Last  walstream.TXID // the reversed transactions
	Since, Until time.Time      // they were committed in this period
	Newest       replay.Point   // the state for which the SQL was generated
	Changes      []Change       // every row that the transactions changed, by table
	Earlier      []EarlierLoss
	Choices      []Choice
	Empty        bool          // there is no statement
	Time         time.Duration // a sufficient time limit for the transaction
	Longest      int           // the size in bytes of the longest statement
	Suspended    []string      // triggers that do not run
	Active       []string      // triggers that run, because they maintain a virtual table
	Notes        []string
	Warnings     []string // parts of the mistake that are not undone, apart from conflicts

	conflicts, script replay.TempFile
}

// Change describes the rows of one table that have the same operation and the same outcome.
type Change struct {
	table   string
	op      operation
	state   state
	rows    int64
	dropped bool           // the rows were deleted with their table
	columns []columnChange // for updates
	reasons []string       // for conflicts
	flags   string         // for left rows, the further flags that select them
	also    Counts         // the table's left rows with other operations that those flags select too
	gained  int64          // for left deletes, the rows that the transactions inserted into the table
}

// columnChange counts the rows of a [Change] in which one column was updated.
type columnChange struct {
	name        string // as --column requires it
	rows        int64
	overwritten int64 // rows that conflict because the column has changed since
}

// EarlierLoss describes one table's descendants of restored rows that were deleted or detached before the transactions.
type EarlierLoss struct {
	table       string
	rows        int64
	points      int64 // restore points that lost such rows
	first, last replay.Point
}

// Choice is a next step that is right only under a condition. The archive does not show what was intended, so the
// operator decides whether the condition holds.
type Choice struct {
	condition string // continues "If"
	details   string // sentences on the command's effect, or on what to do first
	command   string // empty if the operator has to write the SQL
}

// Counts are numbers of rows, by what the transactions did to them.
type Counts struct{ Deleted, Updated, Inserted int64 }

// Total returns the number of rows.
func (c Counts) Total() int64 { return c.Deleted + c.Updated + c.Inserted }

// String returns a phrase such as "2 deleted rows, 1 updated row".
func (c Counts) String() string {
	var parts []string
	for i, n := range []int64{c.Deleted, c.Updated, c.Inserted} {
		kind := []string{"deleted", "updated", "inserted"}[i]
		if n > 0 {
			parts = append(parts, plural(n, kind+" row"))
		}
	}
	return strings.Join(parts, ", ")
}

func (r *Result) note(format string, args ...any) {
	r.Notes = append(r.Notes, fmt.Sprintf(format, args...))
}

func (r *Result) warn(format string, args ...any) {
	r.Warnings = append(r.Warnings, fmt.Sprintf(format, args...))
}

// Range names the reversed transactions.
func (r *Result) Range() string {
	if r.First == r.Last {
		return fmt.Sprintf("transaction %d", r.Last)
	}
	return fmt.Sprintf("transactions %d-%d", r.First, r.Last)
}

// Print writes the summary, the given advice and the conflicts as comments, and then the transaction.
func (r *Result) Print(w io.Writer, advice string) error {
	out := sqlscript.NewWriter(w)
	out.Comment("%s%s", r.Summary(), advice)
	if !r.Empty {
		out.Comment("%s", omitAdvice)
	}
	if err := out.Flush(); err != nil {
		return err
	}
	_, err := io.Copy(w, io.MultiReader(io.NewSectionReader(r.conflicts, 0, math.MaxInt64), io.NewSectionReader(r.script, 0, math.MaxInt64)))
	return err
}

// Close releases the temporary files that hold the SQL.
func (r *Result) Close() {
	// Nothing is lost if closing a temporary file fails.
	_ = r.conflicts.Close()
	_ = r.script.Close()
}
