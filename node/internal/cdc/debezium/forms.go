package debezium

import "bytes"

// columnForm is the form of one column's value.
type columnForm struct {
	name string
	form
}

// formFields are the members of "source" that describe the forms of a row's values. Each describes the
// after image, or the before image of a delete. A second member with beforeSuffix describes the before
// image of an update if that differs.
var formFields = []struct {
	name   string
	encode func([]columnForm) []byte
}{
	{"base64", func(all []columnForm) []byte { return namesWhere(all, func(f form) bool { return f.base64 }) }},
	{"types", typesOf},
	{"unavailable", func(all []columnForm) []byte { return namesWhere(all, func(f form) bool { return f.unavailable }) }},
}

const beforeSuffix = "_before"

// appendForms appends the formFields to an open "source" object. For an event with one image, pass the same
// forms twice.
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

// namesWhere returns a JSON array of the columns whose form matches.
func namesWhere(all []columnForm, match func(form) bool) []byte {
	var names []string
	for _, c := range all {
		if match(c.form) {
			names = append(names, c.name)
		}
	}
	return appendNames(nil, names)
}

// typesOf returns a JSON object that maps column names to storage classes, for the forms that have a kind.
func typesOf(all []columnForm) []byte {
	var types object
	for _, c := range all {
		if c.kind != "" {
			types = append(types, member{c.name, appendText(nil, c.kind)})
		}
	}
	return types.append(nil)
}
