package debezium

import (
	"bytes"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
)

// Origin is the decoded "source" object of an event.
type Origin struct {
	Table string
	Time  int64 // in Unix milliseconds

	text    []byte            // a copy of the whole object
	members []jsonwalk.Member // refer to text
	forms   *sourceForms      // nil until an edit needs them
}

// sourceForms holds what an event's source says about the encoding of values.
type sourceForms struct {
	before, after map[string]form   // by column; nil if the source says nothing
	others        []jsonwalk.Member // the source's other members
}

var errSource = errors.New("read an event's source: invalid table or time")

// decode replaces o with the object in text, and reuses o's memory. After an error, o is empty.
func (o *Origin) decode(text []byte) error {
	if bytes.Equal(text, o.text) { // The rows of one table in one transaction normally have the same source.
		return nil
	}
	*o = Origin{text: append(o.text[:0], text...), members: o.members}
	err := jsonwalk.Walk(o.text, func(r *jsonwalk.Reader) { o.members = r.MembersLike(o.members) })
	if err == nil {
		err = o.readFields()
	}
	if err != nil {
		*o = Origin{}
	}
	return err
}

// readFields sets the exported fields from the members.
func (o *Origin) readFields() (err error) {
	if value := o.member("table"); value != nil {
		table, ok := jsonwalk.Unquote(value)
		if !ok {
			return errSource
		}
		o.Table = string(table)
	}
	if value := o.member("ts_ms"); value != nil {
		if o.Time, err = strconv.ParseInt(string(value), 10, 64); err != nil {
			return errSource
		}
	}
	return nil
}

// member returns the JSON text of a member, or nil if there is none.
func (o *Origin) member(name string) []byte {
	for _, m := range o.members {
		if m.Name == name {
			return m.Value
		}
	}
	return nil
}

// decodedForms decodes the forms on first use.
func (o *Origin) decodedForms() *sourceForms {
	if o.forms != nil {
		return o.forms
	}
	o.forms = &sourceForms{others: o.members}
	if slices.ContainsFunc(o.members, isFormField) {
		o.forms.before, o.forms.after = o.formsOfRow(beforeSuffix), o.formsOfRow("")
		o.forms.others = slices.DeleteFunc(slices.Clone(o.members), isFormField)
	}
	return o.forms
}

// isFormField reports whether a member of an event's source describes how values are encoded.
func isFormField(m jsonwalk.Member) bool {
	name := strings.TrimSuffix(m.Name, beforeSuffix)
	return slices.ContainsFunc(formFields, func(f formField) bool { return f.name == name })
}

// formsOfRow returns the forms that the source specifies for the columns of a row.
//
// For the "before" row, pass the suffix "_before". formsOfRow then reads "base64_before" instead of "base64" if
// it exists, and likewise for the other fields.
func (o *Origin) formsOfRow(suffix string) map[string]form {
	forms := map[string]form{}
	read := func(field string, read func(*jsonwalk.Reader)) {
		value := o.member(field + suffix)
		if value == nil {
			value = o.member(field)
		}
		if value != nil {
			_ = jsonwalk.Walk(value, read) // Without its hint, a value is still valid JSON.
		}
	}
	read("types", func(r *jsonwalk.Reader) {
		for name := range r.Object() {
			column := string(name)
			forms[column] = form{kind: string(r.Text())}
		}
	})
	read("base64", func(r *jsonwalk.Reader) {
		for range r.Array() {
			column := string(r.Text())
			forms[column] = form{base64: true, kind: forms[column].kind}
		}
	})
	read("unavailable", func(r *jsonwalk.Reader) {
		for range r.Array() {
			forms[string(r.Text())] = form{unavailable: true}
		}
	})
	return forms
}
