package events

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
)

// Tables is a list of table names. It is stored as a JSON array in a string, so that [Event] stays
// comparable. The zero value means that the event has no table information.
type Tables string

// AnyTable means that any table may have been touched.
const AnyTable Tables = `["*"]`

// maxTables is the size limit in bytes for a JSON-encoded list of table names. A longer list is replaced by
// AnyTable, which matches every table.
const maxTables = 8 << 10

// TablesOf encodes names as Tables. It returns AnyTable if the list is too long.
func TablesOf(names []string) Tables {
	b, err := json.Marshal(append([]string{}, names...)) // encode nil as [], not null
	if err != nil || len(b) > maxTables {
		return AnyTable
	}
	return Tables(b)
}

// Names returns the names; "*" stands for every table.
func (t Tables) Names() []string {
	var names []string
	_ = json.Unmarshal([]byte(t), &names) // the zero value yields no names
	return names
}

// Touch reports whether t includes any of the given table names, ignoring case. If t is AnyTable or the zero
// value, the result is always true.
func (t Tables) Touch(tables []string) bool {
	return t == "" || t == AnyTable || slices.ContainsFunc(t.Names(), func(name string) bool {
		return slices.ContainsFunc(tables, func(table string) bool { return strings.EqualFold(name, table) })
	})
}

// MarshalJSON encodes t as a JSON array of names, or as null if t is the zero value.
func (t Tables) MarshalJSON() ([]byte, error) {
	if t == "" {
		return []byte("null"), nil
	}
	return []byte(t), nil
}

// UnmarshalJSON reads an array of names.
func (t *Tables) UnmarshalJSON(b []byte) error {
	var names []string
	if err := json.Unmarshal(b, &names); err != nil {
		return fmt.Errorf("decode table names: %w", err)
	}
	if *t = ""; names != nil {
		*t = TablesOf(names)
	}
	return nil
}
