package sink

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
)

// ifExists is the suffix that allows an exclude-table or exclude-column option to name something that does
// not exist.
const ifExists = "-if-exists"

// errExclusion means that sending row changes is paused, because data that the user wants hidden might leak.
// For example, a hidden column may have been renamed.
var errExclusion = errors.New("delivery is held to protect excluded values")

// An exclusion names a table or column that must be left out of the change stream. A mistyped or outdated name
// would let the data leak, so delivery pauses if the name matches nothing.
//
// The options exclude-table and exclude-column create exclusions. Their -if-exists variants do not, because
// they allow a name that matches nothing.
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

// checkEvent returns an error if e suggests that an excluded column was renamed. Columns are excluded by name,
// so the values would leak under the new name.
//
// It also returns an error if e drops the column's table, because a table rename can appear as a drop and a
// create.
//
// checkEvent uses only the event, because the current schema may be much newer. It checks an exclusion only if
// that exclusion names both the column and its exact table. If there is such an exclusion, event must be e's decoded
// data.
func checkEvent(required []exclusion, e changelog.Event, event *debezium.Event) error {
	if e.Narrowed { // An earlier row with the same columns has passed this check.
		return nil
	}
	drop := e.Type == changelog.Schema && debezium.IsDrop(e.Data)
	if e.Type != changelog.Change && !drop || !slices.ContainsFunc(required, func(x exclusion) bool { return x.column != "" }) {
		return nil
	}
	row, table := event.After, changelog.Fold(event.Source.Table)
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

func hasColumn(row []debezium.Column, folded string) bool {
	return slices.ContainsFunc(row, func(c debezium.Column) bool { return changelog.Fold(c.Name) == folded })
}

// exclusionCheck protects the tables and columns that a sink's options exclude by name. It detects typos and
// renames, which would let their data through. It holds the state for one call to [Node.Follow].
type exclusionCheck struct {
	*delivery
	// Whether the last attempt to read the database's schema succeeded. If it failed, the next event triggers
	// another attempt.
	current bool
	// The error from the last attempt to verify that the excluded table and column names exist, or nil. A wrong
	// name would let excluded data through, so row changes are not sent while verification fails.
	hold error
}

// check returns an error if sending e might reveal a table or column that the sink's options exclude.
//
// For example, if an excluded name matches no table, it may be a typo, and the intended table would be sent.
// check then rejects row changes. It accepts other events, so that a database without any tables yet is not an
// error. The decoded event comes from [redactor.decode].
func (c *exclusionCheck) check(e changelog.Event, decoded *debezium.Event) error {
	s := c.to.selection
	if len(s.required) == 0 && len(s.tables) == 0 {
		return nil
	}
	if !c.current || e.Type == changelog.Schema || e.Type == changelog.Begin {
		c.inspectSchema()
	}
	if err := checkEvent(s.required, e, decoded); err != nil {
		return err
	}
	if e.Type == changelog.Change && len(s.required) > 0 {
		return c.hold
	}
	return nil
}

// inspectSchema checks that the tables and columns excluded by the sink's options exist. A mistyped name would
// exclude nothing and leak data. If a name matches nothing or the schema is unreadable, it stores an error in
// c.hold, which pauses row changes.
//
// It also warns about requested tables that do not exist.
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

// warnMissingTables warns if the user has subscribed to a table or column that is not among the given ones. The
// warning goes to the log and the status output.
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
	for _, key := range d.to.selection.listed {
		if table, column, _ := strings.Cut(key, "\x00"); !slices.Contains(tables[table], column) {
			warning = fmt.Sprintf("column=%s.%s matches no column; check the name (if the column is created later, "+
				"it will be included)", table, column)
			break
		}
	}
	d.mu.Lock()
	was := d.warning
	d.warning = warning
	d.mu.Unlock()
	if warning != "" && warning != was {
		d.sender.cfg.Logger.Warn("a sink selects a table or column that does not exist", "receiver", d.to.Name,
			"database", d.database, "warning", warning)
	}
}
