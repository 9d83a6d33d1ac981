package shell

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

const help = `End each SQL statement with a semicolon. A statement may span several lines.
.tables [PATTERN]  list tables and views
.schema [PATTERN]  show CREATE statements
.help              show this text
.quit              exit (also Ctrl-D)
Ctrl-C cancels the current statement.
`

// errQuit ends a script or the interactive shell without an error.
var errQuit = errors.New("quit")

// dotCommand runs a command such as .schema.
func (r *run) dotCommand(ctx context.Context, line string) error {
	name := strings.Fields(line)[0]
	pattern := strings.TrimSpace(strings.TrimSuffix(strings.TrimPrefix(line, name), ";"))
	switch name = strings.TrimSuffix(name, ";"); name {
	case ".quit", ".exit", ".q":
		return errQuit
	case ".help":
		fmt.Fprint(r.cfg.Messages, help)
		return nil
	case ".tables", ".schema":
		if strings.HasPrefix(pattern, "-") {
			return fmt.Errorf("%s does not support the option %s; pass only a table name or pattern",
				name, strings.Fields(pattern)[0])
		}
		if name == ".schema" {
			return r.schema(ctx, pattern)
		}
		return r.printQuery(ctx, `SELECT name, type FROM sqlite_schema WHERE type IN ('table', 'view')
			AND name NOT LIKE 'sqlite\_%' ESCAPE '\' AND `+tableMatches(pattern)+" ORDER BY name")
	}
	return fmt.Errorf("the dot command %s is not supported; lsnode sql has .tables, .schema, .help and .quit", name)
}

// tableMatches returns an SQL condition that selects the rows of sqlite_schema whose table name matches
// pattern. The pattern may be quoted, and an empty one matches all rows. A pattern that contains *, ? or [ is
// matched with GLOB, and any other with LIKE.
func tableMatches(pattern string) string {
	if n := len(pattern); n >= 2 && pattern[0] == pattern[n-1] && (pattern[0] == '"' || pattern[0] == '\'') {
		pattern = pattern[1 : n-1]
	}
	literal := "lower(" + sqltext.QuoteString(pattern) + ")"
	switch {
	case pattern == "":
		return "1"
	case strings.ContainsAny(pattern, "*?["):
		return "lower(tbl_name) GLOB " + literal
	}
	return "lower(tbl_name) LIKE " + literal + ` ESCAPE '\'`
}

// printQuery prints the result of sql in the session's format.
func (r *run) printQuery(ctx context.Context, sql string) error {
	result, err := r.query(ctx, sql)
	if err != nil {
		return err
	}
	r.printer.begin(result.cols)
	for _, row := range result.rows {
		if err := r.printer.row(row); err != nil {
			return err
		}
	}
	r.printer.end(effect{})
	return nil
}

// schema implements the .schema command. In the Table format, it prints CREATE statements as the sqlite3 shell
// does. In the other formats, it prints them as rows, so that the output remains valid CSV or JSON.
func (r *run) schema(ctx context.Context, pattern string) error {
	from := " FROM sqlite_schema WHERE sql IS NOT NULL AND " + tableMatches(pattern) + " ORDER BY rowid"
	if r.cfg.Format != Table {
		return r.printQuery(ctx, "SELECT sql"+from)
	}
	result, err := r.query(ctx, "SELECT sql, name"+from)
	if err != nil {
		return err
	}
	for _, row := range result.rows {
		sql := textAt(row, 0)
		switch rest, isTable := strings.CutPrefix(sql, "CREATE TABLE "); {
		case isTable && (strings.HasPrefix(rest, `"`) || strings.HasPrefix(rest, "'")):
			sql = "CREATE TABLE IF NOT EXISTS " + rest
		case strings.HasPrefix(sql, "CREATE VIEW "), strings.HasPrefix(sql, "CREATE VIRTUAL TABLE "):
			sql += r.columnComment(ctx, textAt(row, 1))
		}
		sql = sqltext.Terminate(sql)
		if r.cfg.Terminal {
			sql = printableLines(sql)
		}
		fmt.Fprintln(r.out, sql)
	}
	return nil
}

// columnComment returns the SQL comment in which sqlite3's .schema lists the columns of a view or virtual
// table. It returns "" if the columns cannot be determined or a name contains "*/".
func (r *run) columnComment(ctx context.Context, table string) string {
	info, err := r.query(ctx, "PRAGMA table_info("+sqltext.QuoteString(table)+")")
	if err != nil || len(info.rows) == 0 {
		return ""
	}
	var columns []string
	for _, row := range info.rows {
		columns = append(columns, quoteName(textAt(row, 1)))
	}
	list := quoteName(table) + "(" + strings.Join(columns, ",") + ")"
	if strings.Contains(list, "*/") { // A "*/" in a name would end the comment early, and the rest would become SQL.
		return ""
	}
	return "\n/* " + list + " */"
}

// textAt returns a column of row as text.
func textAt(row []value, column int) string {
	if column >= len(row) {
		return ""
	}
	return row[column].String()
}

var plainName = regexp.MustCompile(`^[A-Za-z_]\w*$`)

// quoteName quotes an identifier if it needs quotes.
func quoteName(name string) string {
	if plainName.MatchString(name) && !slices.Contains(keywords, strings.ToUpper(name)) {
		return name
	}
	return sqltext.QuoteName(name)
}

// keywords lists SQLite's keywords.
var keywords = strings.Fields(`ABORT ACTION ADD AFTER ALL ALTER ALWAYS ANALYZE AND AS ASC ATTACH AUTOINCREMENT BEFORE BEGIN
	BETWEEN BY CASCADE CASE CAST CHECK COLLATE COLUMN COMMIT CONFLICT CONSTRAINT CREATE CROSS CURRENT CURRENT_DATE
	CURRENT_TIME CURRENT_TIMESTAMP DATABASE DEFAULT DEFERRABLE DEFERRED DELETE DESC DETACH DISTINCT DO DROP EACH ELSE END
	ESCAPE EXCEPT EXCLUDE EXCLUSIVE EXISTS EXPLAIN FAIL FILTER FIRST FOLLOWING FOR FOREIGN FROM FULL GENERATED GLOB GROUP
	GROUPS HAVING IF IGNORE IMMEDIATE IN INDEX INDEXED INITIALLY INNER INSERT INSTEAD INTERSECT INTO IS ISNULL JOIN KEY
	LAST LEFT LIKE LIMIT MATCH MATERIALIZED NATURAL NO NOT NOTHING NOTNULL NULL NULLS OF OFFSET ON OR ORDER OTHERS OUTER
	OVER PARTITION PLAN PRAGMA PRECEDING PRIMARY QUERY RAISE RANGE RECURSIVE REFERENCES REGEXP REINDEX RELEASE RENAME
	REPLACE RESTRICT RETURNING RIGHT ROLLBACK ROW ROWS SAVEPOINT SELECT SET TABLE TEMP TEMPORARY THEN TIES TO TRANSACTION
	TRIGGER UNBOUNDED UNION UNIQUE UPDATE USING VACUUM VALUES VIEW VIRTUAL WHEN WHERE WINDOW WITH WITHOUT`)
