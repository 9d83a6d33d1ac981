package cli

import (
	"encoding/json"
	"fmt"
)

// jsonFlag adds --json to a command. With the flag, standard output holds only the result: a single indented
// JSON value, or one value per line for a stream such as "status --watch". Errors are still reported on
// standard error and in the exit status.
//
// Field names are in snake_case and match those of the corresponding HTTP endpoint, if there is one. TXIDs are
// 16 hex digits and times are RFC 3339.
type jsonFlag struct {
	JSON bool `name:"json" help:"Print the result as one JSON value, with snake_case fields and RFC 3339 times."`
}

// show prints result as JSON if --json is set, and otherwise calls printText.
func (f jsonFlag) show(a *app, result any, printText func() error) error {
	if !f.JSON {
		return printText()
	}
	return a.printJSON(result)
}

// showLine prints result as JSON if --json is set, and otherwise prints line. Both go to standard output.
func (f jsonFlag) showLine(a *app, result any, line string) error {
	return f.show(a, result, func() error {
		_, err := fmt.Fprintln(a.out, line)
		return err
	})
}

// showMessage prints result as JSON if --json is set, and otherwise prints the formatted message to
// standard error.
func (f jsonFlag) showMessage(a *app, result any, format string, values ...any) error {
	if !f.JSON {
		a.messagef(format, values...)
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
