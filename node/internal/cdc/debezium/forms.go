package debezium

import "bytes"

// columnForm describes how the value of one named column is encoded in JSON.
type columnForm struct {
	name string
	form
}

// formFields are the members of an event's "source" object that describe how the row's values are encoded.
// Each describes the new row or, for a delete, the old row. If the old row of an update needs a different
// description, a second member with the suffix "_before" holds it.
var formFields = []struct {
	name   string
	encode func([]columnForm) []byte
}{
	{"base64", func(all []columnForm) []byte { return namesWhere(all, func(f form) bool { return f.base64 }) }},
	{"types", typesOf},
	{"unavailable", func(all []columnForm) []byte { return namesWhere(all, func(f form) bool { return f.unavailable }) }},
}

const beforeSuffix = "_before"

// appendForms appends the JSON members that say how column values are encoded, such as "base64". b must end in
// an event's "source" object that is not closed yet. The two slices describe the old and the new row. If the
// event has only one row, pass its slice for both.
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

// typesOf returns a JSON object that maps column names to SQLite storage classes. It lists a column only if the
// value is a number that was encoded as a JSON string, or text that was encoded as base64.
func typesOf(all []columnForm) []byte {
	var types object
	for _, c := range all {
		if c.kind != "" {
			types = append(types, member{c.name, appendText(nil, c.kind)})
		}
	}
	return types.append(nil)
}
