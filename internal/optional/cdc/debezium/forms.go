package debezium

import "bytes"

// columnForm describes how the value of one named column is encoded in JSON.
type columnForm struct {
	name string
	form
}

// formFields are the JSON fields in an event's "source" object that tell a client how to decode column values.
// For example, "base64" lists the base64-encoded columns.
//
// If an update's old row is encoded differently from its new row, an extra field such as "base64_before"
// describes the old row.
var formFields = []formField{
	{"base64", func(all []columnForm) []byte { return namesWhere(all, func(f form) bool { return f.base64 }) }},
	{"types", typesOf},
	{"unavailable", func(all []columnForm) []byte { return namesWhere(all, func(f form) bool { return f.unavailable }) }},
}

type formField struct {
	name   string
	encode func([]columnForm) []byte
}

const beforeSuffix = "_before"

// appendForms appends the JSON fields that tell a client how to decode column values, such as the list of
// base64-encoded columns. The caller writes the braces and at least one earlier field of the enclosing object.
// An insert or delete has only one row; pass that row's columns as both the old and the new.
func appendForms(b []byte, before, after []columnForm) []byte {
	if len(before) == 0 && len(after) == 0 {
		return b
	}
	for _, field := range formFields {
		was, now := field.encode(before), field.encode(after)
		if len(now) > len("[]") {
			b = append(append(b, `,"`+field.name+`":`...), now...)
		}
		if !bytes.Equal(was, now) {
			b = append(append(b, `,"`+field.name+beforeSuffix+`":`...), was...)
		}
	}
	return b
}

// namesWhere returns a JSON array of the names of the columns whose encoding satisfies match.
func namesWhere(all []columnForm, match func(form) bool) []byte {
	var names []string
	for _, c := range all {
		if match(c.form) {
			names = append(names, c.name)
		}
	}
	return appendNames(nil, names)
}

// typesOf returns a JSON object that maps column names to SQLite types. It includes only the columns whose JSON
// encoding hides their type:
//   - numbers written as JSON strings, which look like text
//   - text written as base64, which looks like a blob
func typesOf(all []columnForm) []byte {
	types := []Column{}
	for _, c := range all {
		if c.kind != "" {
			types = append(types, Column{Name: c.name, Value: appendText(nil, c.kind)})
		}
	}
	return appendObject(nil, types, nil)
}
