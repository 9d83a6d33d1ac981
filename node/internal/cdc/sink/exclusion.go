package sink

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/node/internal/cdc/changelog"
	"github.com/lsnode/lsnode/node/internal/cdc/debezium"
	"github.com/lsnode/lsnode/walstream/rows"
)

// ifExists is the suffix that allows an exclude-table or exclude-column option to name something that does
// not exist.
const ifExists = "-if-exists"

// errExclusion means that delivery to a receiver is suspended, because it might reveal values that the sink's
// options exclude.
var errExclusion = errors.New("delivery is held to protect excluded values")

// exclusion names a table or column that a sink must not receive, and that is expected to exist. If the name is
// not found, it may be mistyped, or a migration may have changed it. The excluded data could then leak under
// its real name, so delivery pauses.
type exclusion struct {
	table, column string // in lower case; column is empty for exclude-table
}

// unmatched returns the error for an exclude-table or exclude-column option x that matches nothing in the
// database. The error suspends the sending of changes to the receiver.
func (x exclusion) unmatched(why string) error {
	option, name := "exclude-table", x.table
	if x.column != "" {
		option, name = "exclude-column", x.table+"."+x.column
	}
	return fmt.Errorf("%w: %s=%s matches nothing (%s); correct the name, or exclude the new name if it was renamed; "+
		"if the old name may be absent, change this option to %s%s=%s", errExclusion, option, name, why, option, ifExists, name)
}

// checkSchema returns an error if the table that x names is not in tables. If x excludes a column from
// every table, it returns an error if no table has that column.
func (x exclusion) checkSchema(tables map[string][]string) error {
	if x.table != anyTable || x.column == "" {
		if _, ok := tables[x.table]; !ok {
			return x.unmatched("the database has no such table")
		}
		return nil
	}
	for _, columns := range tables {
		if slices.Contains(columns, x.column) {
			return nil
		}
	}
	return x.unmatched("no table has that column")
}

// checkEvent guards against leaking a column that the user has excluded from a sink. It returns an error if e
// suggests that such a column was renamed. One sign is a row that lacks the column. The other is a drop of the
// column's table, because renaming both table and column in one transaction appears as a drop and a create.
//
// checkEvent uses only the event, because the database's current schema may be much newer. It ignores
// exclusions that apply to all tables.
func checkEvent(required []exclusion, e changelog.Event) error {
	drop := e.Type == changelog.Schema && debezium.IsDrop(e.Data)
	if e.Type != changelog.Change && !drop || !slices.ContainsFunc(required, func(x exclusion) bool { return x.column != "" }) {
		return nil
	}
	var event struct {
		Before, After map[string]json.RawMessage
		Source        struct{ Table string }
	}
	if err := json.Unmarshal(e.Data, &event); err != nil {
		return fmt.Errorf("check the exclusions for event %s: %w", e.ID, err)
	}
	row, table := event.After, rows.Fold(event.Source.Table)
	if row == nil {
		row = event.Before
	}
	for _, x := range required {
		switch {
		case x.table != table || x.column == "":
		case drop:
			return x.unmatched("the table was dropped or renamed")
		case !hasColumn(row, x.column):
			return x.unmatched("the next row of the table has no such column")
		}
	}
	return nil
}

func hasColumn(row map[string]json.RawMessage, folded string) bool {
	for name := range row {
		if rows.Fold(name) == folded {
			return true
		}
	}
	return false
}

// exclusionCheck detects events that might reveal a table or column that the sink's options exclude. It holds
// the state for one call to [Node.Follow].
type exclusionCheck struct {
	*delivery
	// current is true if the last attempt to read the database's schema succeeded. The result is then reused
	// until the next "schema" or "begin" event.
	current bool
	// hold is the error from the last check of the database's schema, or nil. If the sink has required
	// exclusions, this error blocks its row events.
	hold error
}

// check returns an error if sending e might reveal data that the user has excluded from the sink.
//
// For example, an excluded table may not exist. Its name may then be mistyped, and its rows would leak under
// the real name. In that case check rejects all row events. It accepts other events, so that an empty database
// whose tables have yet to be created causes no error.
func (c *exclusionCheck) check(e changelog.Event) error {
	s := c.to.selection
	if len(s.required) == 0 && len(s.tables) == 0 {
		return nil
	}
	if !c.current || e.Type == changelog.Schema || e.Type == changelog.Begin {
		c.inspectSchema()
	}
	if err := checkEvent(s.required, e); err != nil {
		return err
	}
	if e.Type == changelog.Change && len(s.required) > 0 {
		return c.hold
	}
	return nil
}

// inspectSchema checks that the names which the user has excluded from the sink exist in the database's latest
// schema. If one is missing, or the schema cannot be read, it stores an error for [exclusionCheck.check] to
// return. It also warns about selected tables that do not exist.
func (c *exclusionCheck) inspectSchema() {
	tables, err := c.sender.cfg.Node.Columns(c.database)
	if c.current, c.hold = err == nil, nil; err != nil {
		c.hold = fmt.Errorf("check the sink's exclusions: %w", err)
		return
	}
	for _, x := range c.to.selection.required {
		if c.hold = x.checkSchema(tables); c.hold != nil {
			break
		}
	}
	c.warnMissingTables(tables)
}

// warnMissingTables warns, in the delivery's status and in the log, about table= options that match none of the
// given tables.
func (d *delivery) warnMissingTables(tables map[string][]string) {
	missing := slices.DeleteFunc(slices.Clone(d.to.selection.tables), func(name string) bool {
		_, ok := tables[name]
		return ok
	})
	warning := ""
	if len(missing) > 0 {
		warning = fmt.Sprintf("table=%s matches no table; check the name (if the table is created later, "+
			"its changes will be included)",
			strings.Join(missing, "&table="))
	}
	d.mu.Lock()
	was := d.warning
	d.warning = warning
	d.mu.Unlock()
	if warning != "" && warning != was {
		d.sender.cfg.Logger.Warn("a sink selects a table that does not exist", "receiver", d.to.Name,
			"database", d.database, "warning", warning)
	}
}
