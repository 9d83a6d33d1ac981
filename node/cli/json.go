package cli

import (
	"encoding/json"
	"fmt"
)

// jsonFlag is the flag of every command that has a result. All of them print JSON
// in one shape: a single value, indented, with fields in snake_case, those of the
// endpoint that answers the same question where there is one; transactions are 16
// hex digits, times RFC 3339. It is all that goes to standard output. Errors go
// to standard error as always, and into the exit status. What goes on until it is
// interrupted, events and status --watch, writes a value a line instead.
type jsonFlag struct {
	JSON bool `name:"json" help:"Print the result as JSON, for programs: one value, fields in snake_case, times in RFC 3339."`
}

// show prints a result: as JSON where that was asked for, else by people.
func (f jsonFlag) show(a *app, result any, people func() error) error {
	if !f.JSON {
		return people()
	}
	return a.printJSON(result)
}

// showLine is show where people get a line on standard output.
func (f jsonFlag) showLine(a *app, result any, line string) error {
	return f.show(a, result, func() error {
		_, err := fmt.Fprintln(a.out, line)
		return err
	})
}

// showTold is show where people get a message only, see [app.tell].
func (f jsonFlag) showTold(a *app, result any, format string, values ...any) error {
	if !f.JSON {
		a.tell(format, values...)
		return nil
	}
	return a.printJSON(result)
}

// printJSON writes one value to standard output.
func (a *app) printJSON(value any) error {
	enc := json.NewEncoder(a.out)
	enc.SetIndent("", "  ")
	if err := enc.Encode(value); err != nil {
		return fmt.Errorf("write result: %w", err)
	}
	return nil
}
