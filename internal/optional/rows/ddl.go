package rows

import (
	"encoding/hex"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
	"github.com/lsnode/lsnode/internal/sys/sqltext"
)

// parseTable parses a CREATE TABLE statement as stored in sqlite_schema. Builds without the SQLite library
// rely on it to describe tables. SQLite validated the statement when it created the table, so parseTable
// extracts only the facts needed to decode records: columns, affinities, simple defaults and the primary
// key.
func parseTable(name, sql string, root uint32) (*Table, error) {
	all, err := tokens(sql)
	if err != nil {
		return nil, err
	}
	t := &Table{Name: name, SQL: sql, Root: root, Alias: -1}
	for len(all) > 0 && all[0].Text != "(" {
		all = all[1:]
	}
	body, options, ok := inner(all)
	if !ok {
		return nil, fmt.Errorf("%w: table %q has no columns in %.80q", ErrCorrupt, name, sql)
	}
	for i, o := range options {
		t.Strict = t.Strict || o.Is("STRICT")
		t.WithoutRowid = t.WithoutRowid || o.Is("ROWID") && i > 0 && options[i-1].Is("WITHOUT")
	}
	var primary []keyPart
	inColumn, descending := false, false
	constraints := false
	for _, part := range split(body) {
		if len(part) == 0 {
			continue
		}
		if constraints || part[0].Is("CONSTRAINT") || part[0].Is("PRIMARY") || part[0].Is("UNIQUE") || part[0].Is("CHECK") ||
			part[0].Is("FOREIGN") {
			constraints = true
			for i, tok := range part {
				if tok.Is("PRIMARY") && i+2 < len(part) && part[i+1].Is("KEY") {
					if list, _, ok := inner(part[i+2:]); ok {
						primary = keyParts(list)
					}
				}
			}
			continue
		}
		c, key := t.parseColumn(part)
		if key != nil {
			primary, inColumn, descending = []keyPart{{name: c.Name, descending: key.descending}}, true, key.descending
		}
		t.Columns = append(t.Columns, c)
	}
	return t, t.layOut(primary, inColumn && descending)
}

type keyPart struct {
	name       string
	collation  string
	descending bool
}

func keyParts(list []token) (all []keyPart) {
	for _, part := range split(list) {
		name := slices.IndexFunc(part, token.IsName) // The column name may be in parentheses.
		if name < 0 {
			continue
		}
		k := keyPart{name: part[name].Value()}
		for i, t := range part {
			if t.Is("COLLATE") && i+1 < len(part) {
				k.collation = part[i+1].Value()
			}
			k.descending = k.descending || t.Is("DESC")
		}
		all = append(all, k)
	}
	return all
}

// parseColumn parses a column definition. key is non-nil if the definition includes PRIMARY KEY.
func (t *Table) parseColumn(part []token) (c Column, key *keyPart) {
	c.Name = part[0].Value()
	part = part[1:]
	var typ []string
	i := 0
	for ; i < len(part); i++ {
		p := part[i]
		if p.Text == "(" {
			in, rest, _ := inner(part[i:])
			var text strings.Builder
			for _, t := range in {
				text.WriteString(t.Value())
			}
			if len(typ) > 0 {
				typ[len(typ)-1] += "(" + text.String() + ")"
			}
			i = len(part) - len(rest)
			break
		}
		if !p.IsName() || p.Type == sqltext.Word && startsConstraint(part[i:]) {
			break
		}
		typ = append(typ, p.Value())
	}
	c.Type = strings.Join(typ, " ")
	c.affinity = t.affinity(c.Type)
	for rest := part[i:]; len(rest) > 0; {
		switch {
		case rest[0].Is("PRIMARY"):
			key = &keyPart{descending: len(rest) > 2 && rest[2].Is("DESC")}
		case rest[0].Is("COLLATE") && len(rest) > 1:
			c.collation = rest[1].Value()
			rest = rest[1:]
		// Skip the word after SET, so that a foreign key's SET DEFAULT is not taken for a default value.
		case rest[0].Is("SET") && len(rest) > 1:
			rest = rest[1:]
		case rest[0].Is("DEFAULT"):
			rest = c.parseDefault(rest[1:])
			continue
		case rest[0].Is("AS"):
			_, after, ok := inner(rest[1:])
			if ok {
				c.virtual = len(after) == 0 || !after[0].Is("STORED")
				rest = after
				continue
			}
		case rest[0].Text == "(":
			if _, after, ok := inner(rest); ok {
				rest = after
				continue
			}
		}
		rest = rest[1:]
	}
	return c, key
}

// startsConstraint reports whether the tokens begin with a column constraint. In a column definition, the first
// constraint ends the type name.
func startsConstraint(rest []token) bool {
	for _, w := range []string{"CONSTRAINT", "PRIMARY", "NOT", "NULL", "UNIQUE", "CHECK", "DEFAULT", "COLLATE",
		"REFERENCES", "AS", "DEFERRABLE"} {
		if rest[0].Is(w) {
			return true
		}
	}
	return rest[0].Is("GENERATED") && len(rest) > 1 && rest[1].Is("ALWAYS")
}

// parseDefault parses the value after DEFAULT into c and returns the remaining tokens.
func (c *Column) parseDefault(rest []token) []token {
	value, after, ok := inner(rest)
	if !ok {
		n := min(1, len(rest))
		if len(rest) > 1 && (rest[0].Text == "-" || rest[0].Text == "+") {
			n = 2
		}
		value, after = rest[:n], rest[n:]
	}
	for in, left, ok := inner(value); ok && len(left) == 0; in, left, ok = inner(value) {
		value = in
	}
	if c.Default, ok = literal(value); ok {
		c.Default, ok = c.applyAffinity(c.Default)
	}
	if c.defaultUnknown = !ok; !ok {
		c.Default = Value{}
	}
	return after
}

// literal evaluates a single literal or a signed number. ok is false for any other expression.
func literal(all []token) (v Value, ok bool) {
	if len(all) == 2 && (all[0].Text == "-" || all[0].Text == "+") && all[1].Type == sqltext.Number {
		return number(all[0].Value() + all[1].Value())
	}
	if len(all) != 1 {
		return Value{}, false
	}
	switch t := all[0]; {
	case t.Type == sqltext.Number:
		return number(t.Value())
	case t.Type == sqltext.Blob:
		b, err := hex.DecodeString(t.Value())
		return Value{Kind: Blob, Bytes: b}, err == nil
	case t.Is("NULL"), t.Is("CURRENT_TIME"), t.Is("CURRENT_DATE"), t.Is("CURRENT_TIMESTAMP"):
		// For a row written before the column was added, SQLite reads CURRENT_TIME and similar defaults as NULL.
		return Value{}, true
	case t.Is("TRUE"):
		return Value{Kind: Integer, Int: 1}, true
	case t.Is("FALSE"):
		return Value{Kind: Integer}, true
	default:
		return Value{Kind: Text, Bytes: []byte(t.Value())}, t.IsName()
	}
}

// number evaluates a decimal number, or a hexadecimal one that fits 31 bits. ok is false for anything else,
// and for a real number whose magnitude is 2^53 or more.
func number(text string) (v Value, ok bool) {
	if strings.ContainsAny(text, "xX") {
		n, err := strconv.ParseInt(text, 0, 32)
		return Value{Kind: Integer, Int: n}, err == nil && n != math.MinInt32
	}
	text = strings.ReplaceAll(text, "_", "")
	if n, err := strconv.ParseInt(text, 10, 64); err == nil {
		return Value{Kind: Integer, Int: n}, true
	}
	f, err := strconv.ParseFloat(text, 64)
	return Value{Kind: Real, Real: f}, err == nil && math.Abs(f) < 1<<53
}

// applyAffinity converts a default value to the column's affinity. ok is false if the result cannot be
// determined from v alone. An example is a real number in a TEXT column, for which SQLite keeps the number's
// original spelling.
func (c *Column) applyAffinity(v Value) (_ Value, ok bool) {
	switch {
	case c.affinity == affBlob:
		return v, true
	case c.affinity == affText && v.Kind == Integer:
		return Value{Kind: Text, Bytes: strconv.AppendInt(nil, v.Int, 10)}, -math.MaxInt32 <= v.Int && v.Int <= math.MaxInt32
	case c.affinity == affText:
		return v, v.Kind != Real
	}
	if text := strings.Trim(string(v.Bytes), " \t\n\v\f\r"); v.Kind == Text && decimal.MatchString(text) {
		if v, ok = number(text); !ok {
			return v, false
		}
	}
	switch {
	case v.Kind == Real && c.affinity != affReal && v.Real == 0 && math.Signbit(v.Real):
		return v, false // whether -0.0 becomes an integer depends on SQLite's version
	case v.Kind == Real && c.affinity != affReal && v.Real == math.Trunc(v.Real):
		v = Value{Kind: Integer, Int: int64(v.Real)}
	case v.Kind == Integer && c.affinity == affReal:
		v = Value{Kind: Real, Real: float64(v.Int)}
	}
	return v, true
}

// decimal matches the text that a numeric affinity converts to a number.
var decimal = lazyregexp.New(`^[+-]?(\d+\.?\d*|\.\d+)([eE][+-]?\d+)?$`)

// layOut works out which column each field of a stored record belongs to, and removes virtual generated
// columns from t.Columns.
//
// A rowid table stores its columns in declaration order. A single INTEGER PRIMARY KEY column aliases the
// rowid, unless its column definition says DESC. A WITHOUT ROWID table stores the key columns first, and
// then the other columns. A column that the key lists with several collations is stored once for each.
func (t *Table) layOut(primary []keyPart, descending bool) error {
	var at []int
	for _, k := range primary {
		i := t.columnIndex(k.name)
		if i < 0 {
			return fmt.Errorf("%w: the key of table %q has no column %q", ErrCorrupt, t.Name, k.name)
		}
		at = append(at, i)
	}
	if len(at) == 1 && !t.WithoutRowid && strings.EqualFold(t.Columns[at[0]].Type, "integer") && !descending {
		t.Alias = at[0]
	}
	if t.WithoutRowid {
		if len(at) == 0 {
			return fmt.Errorf("%w: table %q has neither rowid nor key", ErrCorrupt, t.Name)
		}
		collation := func(k int) string {
			c := primary[k].collation
			if c == "" {
				c = t.Columns[at[k]].collation
			}
			if c == "" {
				c = "binary"
			}
			return Fold(c)
		}
		for k, i := range at {
			again := false
			for earlier := range k {
				again = again || at[earlier] == i && collation(earlier) == collation(k)
			}
			if !again {
				t.record = append(t.record, i)
				t.order = append(t.order, keyOrder{collation(k), primary[k].descending})
			}
		}
		t.keys = len(t.record)
	}
	for i, c := range t.Columns {
		if !c.virtual && !slices.Contains(t.record[:t.keys], i) {
			t.record = append(t.record, i)
		}
	}
	// Remove the virtual columns and renumber the references to the others.
	moved := make([]int, len(t.Columns))
	var kept []Column
	for i, c := range t.Columns {
		moved[i] = -1
		if !c.virtual {
			moved[i] = len(kept)
			kept = append(kept, c)
		}
	}
	t.Columns = kept
	for i, c := range t.record {
		if t.record[i] = moved[c]; moved[c] < 0 {
			return fmt.Errorf("%w: a generated column is in the key of table %q", ErrCorrupt, t.Name)
		}
	}
	if t.Alias >= 0 {
		t.Alias = moved[t.Alias]
	}
	for _, i := range at {
		if moved[i] >= 0 && !slices.Contains(t.Primary, moved[i]) {
			t.Primary = append(t.Primary, moved[i])
		}
	}
	return nil
}
