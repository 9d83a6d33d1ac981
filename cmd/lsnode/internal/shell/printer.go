package shell

import (
	"bufio"
	"fmt"

	"github.com/lsnode/lsnode/node/api/hrana"
)

// Format selects how results are printed.
type Format int

// The output formats.
const (
	Table       Format = iota // aligned columns, for people
	CSV                       // exact values, for programs
	Spreadsheet               // CSV in which no text can be mistaken for a formula
	JSON                      // one array with an object per statement
)

// Limits of one page of rows.
const (
	maxPageRows  = 1000
	maxPageBytes = 1 << 20
)

// encoder writes results in one format. It ignores write errors, because its [bufio.Writer] retains them.
type encoder interface {
	// begin starts the result of a statement, which may have no columns.
	begin(columns []string)
	page(rows [][]value)
	// end finishes a result. complete is false if the statement failed after some rows were written.
	end(changed, rowID int64, complete bool)
	// close finishes the output.
	close()
}

// printer collects rows into pages (batches of limited size) and passes them to an encoder. Buffering a page
// lets the table format align its columns. It also means that a statement which fails within its first page
// prints nothing.
type printer struct {
	out     *bufio.Writer
	encoder encoder

	columns []string
	started bool // the encoder has begun the current result
	rows    [][]value
	store   rowStore // the memory of rows
	size    int      // approximate size of the buffered rows, in bytes
}

func newPrinter(f Format, out *bufio.Writer) *printer {
	p := &printer{out: out}
	switch f {
	case CSV, Spreadsheet:
		p.encoder = &csvEncoder{out: out, spreadsheet: f == Spreadsheet}
	case JSON:
		p.encoder = &jsonEncoder{out: out}
	default:
		p.encoder = &tableEncoder{out: out}
	}
	return p
}

func (p *printer) begin(cols []hrana.Col) {
	p.columns = make([]string, len(cols))
	for i, col := range cols {
		p.columns[i] = col.Name
	}
}

func (p *printer) row(row []value) error {
	if len(row) != len(p.columns) {
		return fmt.Errorf("read row: got %d values for %d columns", len(row), len(p.columns))
	}
	for i := range row {
		p.size += 32 + len(row[i].data)
	}
	if p.rows = append(p.rows, p.store.copy(row)); len(p.rows) < maxPageRows && p.size < maxPageBytes {
		return nil
	}
	p.writePage()
	return p.flush()
}

func (p *printer) writePage() {
	if !p.started {
		p.encoder.begin(p.columns)
		p.started = true
	}
	p.encoder.page(p.rows)
	p.store.reset()
	clear(p.rows)
	p.rows, p.size = p.rows[:0], 0
}

// end finishes the result of a statement that succeeded.
func (p *printer) end(e effect) {
	if e.changed == 0 {
		e.rowID = 0 // It stems from an earlier statement.
	}
	p.writePage()
	p.encoder.end(e.changed, e.rowID, true)
	p.started = false
}

func (p *printer) flush() error {
	if err := p.out.Flush(); err != nil {
		return fmt.Errorf("write results: %w", err)
	}
	return nil
}

// close finishes the output, including a result that was cut short.
func (p *printer) close() error {
	if p.started {
		p.writePage()
		p.encoder.end(0, 0, false)
	}
	p.encoder.close()
	return p.flush()
}
