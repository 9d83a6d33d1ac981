package debezium

import (
	"bytes"
	"encoding/json"
	"slices"
	"strings"
)

// object is a JSON object that keeps the order of its members, and thereby the order of columns.
type object []member

type member struct {
	name  string
	value json.RawMessage
}

// parseObject returns nil if data is not a JSON object.
func parseObject(data []byte) object {
	d := json.NewDecoder(bytes.NewReader(data))
	if t, err := d.Token(); err != nil || t != json.Delim('{') {
		return nil
	}
	o := object{}
	for d.More() {
		var m member
		t, err := d.Token()
		if err != nil || d.Decode(&m.value) != nil {
			return nil
		}
		m.name, _ = t.(string) // the decoder accepts only strings as names
		o = append(o, m)
	}
	if _, err := d.Token(); err != nil { // Consume the closing brace.
		return nil
	}
	return o
}

func (o object) get(name string) json.RawMessage {
	if i := slices.IndexFunc(o, func(m member) bool { return m.name == name }); i >= 0 {
		return o[i].value
	}
	return nil
}

func (o object) append(b []byte) []byte {
	b = append(b, '{')
	for i, m := range o {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(append(appendText(b, m.name), ':'), m.value...)
	}
	return append(b, '}')
}

// rowEvent is the decoded form of a row change event. [Shorten] and [WithoutColumns] use it to edit the event's
// column values.
type rowEvent struct {
	envelope object
	// The event's "source" JSON object, minus the members that describe column encodings. Those members are
	// regenerated when the event is encoded again.
	source        object
	before, after []column // the row before and after the change; nil if the event has null there
}

// column is one column of a row, with its JSON-encoded value.
type column struct {
	columnForm
	value json.RawMessage
}

// parseRow decodes a row event. It returns false if the input is not a JSON object with a "before" or
// "after" row.
func parseRow(event []byte) (e rowEvent, ok bool) {
	e.envelope = parseObject(event)
	source := parseObject(e.envelope.get("source"))
	e.before = parseImage(e.envelope.get("before"), source, beforeSuffix)
	e.after = parseImage(e.envelope.get("after"), source, "")
	for _, field := range formFields {
		source = slices.DeleteFunc(source, func(m member) bool { return strings.TrimSuffix(m.name, beforeSuffix) == field.name })
	}
	e.source = source
	return e, e.before != nil || e.after != nil
}

// parseImage decodes the "before" or "after" row of a change event. JSON fields in the source object describe
// the encoding. For example, "base64" lists the base64-encoded columns.
//
// For the "before" row, pass the suffix "_before". parseImage then reads "base64_before" instead of "base64" if
// it exists, and likewise for the other fields.
func parseImage(data []byte, source object, suffix string) []column {
	row := parseObject(data)
	if row == nil {
		return nil
	}
	decode := func(name string, into any) {
		value := source.get(name + suffix)
		if value == nil {
			value = source.get(name)
		}
		// These fields of the event are optional. If one is absent, Unmarshal fails and leaves its target
		// empty.
		_ = json.Unmarshal(value, into)
	}
	var base64, unavailable []string
	var types map[string]string
	decode("base64", &base64)
	decode("types", &types)
	decode("unavailable", &unavailable)
	columns := make([]column, len(row))
	for i, m := range row {
		f := form{slices.Contains(base64, m.name), types[m.name], slices.Contains(unavailable, m.name)}
		columns[i] = column{columnForm{m.name, f}, m.value}
	}
	return columns
}

// encode returns the event as JSON. The caller may have removed columns or values since parsing it. encode
// therefore regenerates the fields that describe the columns, such as the list of base64-encoded columns.
func (e rowEvent) encode() []byte {
	before, was := encodeImage(e.before)
	after, now := encodeImage(e.after)
	if e.after == nil {
		now = was
	} else if e.before == nil {
		was = now
	}
	source := e.source.append(nil)
	if len(e.source) > 0 {
		source = append(appendForms(source[:len(source)-1], was, now), '}')
	}
	out := slices.Clone(e.envelope)
	for i, m := range out {
		switch m.name {
		case "before":
			out[i].value = before
		case "after":
			out[i].value = after
		case "source":
			out[i].value = source
		}
	}
	return out.append(nil)
}

func encodeImage(columns []column) (data []byte, forms []columnForm) {
	if columns == nil {
		return []byte("null"), nil
	}
	row := make(object, len(columns))
	for i, c := range columns {
		row[i], forms = member{c.name, c.value}, append(forms, c.columnForm)
	}
	return row.append(nil), forms
}
