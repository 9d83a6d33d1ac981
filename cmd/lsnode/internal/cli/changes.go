package cli

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

type changesCmd struct {
	localFlags
	archiveFlags
	Database string   `arg:"" help:"Name of the database. With --to, also the URL of an archived database or of a Litestream v0.5 replica." placeholder:"NAME"`
	Table    []string `help:"Show only rows of this table; repeatable." placeholder:"TABLE" sep:"none"`
	From     string   `help:"Start after this bookmark or change ID, or use 'start' to get all rows first. Default: new changes only. With --to, a time such as 2d or yesterday." placeholder:"BOOKMARK"`
	To       string   `help:"Show the net changes between the time --from and this time, using only the archive, and exit. Accepts 'now' or a time as for restore." placeholder:"TIME"`
	Each     bool     `help:"Replay the archive from the time --from, and show the changes of each restore point with its time and transaction."`
	Summary  bool     `help:"Like --each, but show only each table's largest changes, the schema changes, and commands to undo them."`
	JSON     bool     `name:"json" help:"Print each change as a line of JSON, or the summary as one JSON value."`
}

// Run implements "lsnode changes". Without --to it streams changes until it is interrupted, and reconnects
// if the node restarts. It fails if the node reports that the stream cannot continue.
func (c *changesCmd) Run(a *app) error {
	if c.Each || c.Summary {
		return c.replayArchive(a)
	}
	if c.To != "" {
		return c.diffArchive(a)
	}
	if !isChangeCursor(c.From) {
		return usagef("--from %q is not a bookmark or change ID; to see the changes since a time, "+
			"also pass --to now and --archive",
			c.From)
	}
	client, err := c.adminClient()
	if err != nil && len(nonEmptyURLs(c.Archive)) > 0 {
		return fmt.Errorf("%w; to read the archive instead of a node, pass --from TIME and --to TIME", err)
	}
	if err != nil {
		return err
	}
	since := c.From
	return a.followStream(&c.localFlags, "changes of "+c.Database, func(received func()) error {
		err := client.Changes(a.ctx, c.Database, since, c.Table, func(change api.Change) error {
			received()
			since = change.ID
			if change.Type == "warning" {
				a.messagef("lsnode: warning: %s\n", describeChange(change.Type, change.Data))
				return nil
			}
			return c.print(a.out, change)
		})
		if answer := new(api.Error); errors.As(err, &answer) && answer.Code == http.StatusServiceUnavailable {
			// HTTP 503 is temporary, so the command should reconnect. Make the error look like a closed stream
			// by wrapping io.EOF. Use %s for the original error, because followStream gives up if it finds an
			// *api.Error in the chain.
			err = fmt.Errorf("%w: %s", io.EOF, err)
		}
		return err
	})
}

func (c *changesCmd) print(w io.Writer, change api.Change) error {
	if change.Type == "" {
		return nil
	}
	event := struct {
		ID   string          `json:"id"`
		Type string          `json:"type"`
		Data json.RawMessage `json:"data"`
	}{change.ID, change.Type, change.Data}
	return printEvent(w, c.JSON, event, describeChange(change.Type, change.Data))
}

// changeEvent holds the fields of a change event that the text output uses.
type changeEvent struct {
	Op            string
	Key           json.RawMessage
	Before, After json.RawMessage
	Reason        string
	Message       string
	DDL           string
	Source        struct {
		Table string
		TS    int64 `json:"ts_ms"`
	}
	TableChanges []struct{ Type, ID string }
}

// describeChange formats a change event as one line of text. It returns "" for events that the text output
// omits.
func describeChange(kind string, data []byte) string {
	var e changeEvent
	if err := json.Unmarshal(data, &e); err != nil {
		return printable(kind + " " + string(data))
	}
	var what string
	switch kind {
	case "transaction":
		return ""
	case "begin":
		return printable("all rows follow: " + e.Reason)
	case "warning":
		return printable(e.Message)
	case "complete":
		return "these were all rows; from now on there are changes only"
	case "schema":
		if len(e.TableChanges) == 0 {
			return ""
		}
		if what = e.TableChanges[0].Type + " TABLE " + e.TableChanges[0].ID; e.DDL != "" {
			what += ": " + e.DDL
		}
	case "renumbered":
		what = e.Source.Table + ": its rows have the rowids 1, 2, 3 … now"
	default:
		what = e.Source.Table + " " + keyText(e.Key) + e.describeRow()
	}
	if e.Source.TS == 0 {
		return printable(what)
	}
	return time.UnixMilli(e.Source.TS).Local().Format("2006-01-02 15:04:05.000") + "  " + printable(what)
}

// describeRow formats a row event. For an update it lists only the columns that changed.
func (e *changeEvent) describeRow() string {
	before, after := parseFields(e.Before), parseFields(e.After)
	var parts []string
	switch e.Op {
	case "d":
		return " deleted: " + strings.Join(formatFields(before), ", ")
	case "c":
		return " added: " + strings.Join(formatFields(after), ", ")
	case "r":
		return ": " + strings.Join(formatFields(after), ", ")
	}
	for i, f := range after {
		if i >= len(before) || !bytes.Equal(before[i].value, f.value) {
			was := ""
			if i < len(before) {
				was = valueText(before[i].value)
			}
			parts = append(parts, f.name+" "+was+" → "+valueText(f.value))
		}
	}
	return ": " + strings.Join(parts, ", ")
}

// field is a member of a JSON object. Fields are kept in a slice rather than a map to preserve the column
// order.
type field struct {
	name  string
	value json.RawMessage
}

// String formats f as "name=value".
func (f field) String() string { return f.name + "=" + valueText(f.value) }

func parseFields(object json.RawMessage) (all []field) {
	d := json.NewDecoder(bytes.NewReader(object))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return nil
	}
	for d.More() {
		name, err := d.Token()
		if err != nil {
			return all
		}
		f := field{name: fmt.Sprint(name)}
		if err := d.Decode(&f.value); err != nil {
			return all
		}
		all = append(all, f)
	}
	return all
}

func keyText(key json.RawMessage) string {
	var values []string
	for _, f := range parseFields(key) {
		values = append(values, valueText(f.value))
	}
	return strings.Join(values, "/")
}

// maxValueRunes is the length at which the text output truncates a string value.
const maxValueRunes = 60

func valueText(value json.RawMessage) string {
	var s string
	if json.Unmarshal(value, &s) != nil || string(value) == "null" {
		return strings.ReplaceAll(string(value), "null", "NULL")
	}
	if runes := []rune(s); len(runes) > maxValueRunes {
		s = string(runes[:maxValueRunes]) + "…"
	}
	return s
}

func formatFields(fields []field) (all []string) {
	for _, f := range fields {
		all = append(all, f.String())
	}
	return all
}
