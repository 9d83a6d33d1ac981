package debezium

// AppendWithout appends the event without the columns for which drop returns true. They disappear from the old row,
// the new row, and metadata such as the list of base64-encoded columns. The event's "key" object is not changed.
func (e *Event) AppendWithout(b []byte, drop func(column string) bool) []byte {
	forms := e.Source.decodedForms()
	return e.appendEdited(b, editedRow{e.Before, forms.before}, editedRow{e.After, forms.after}, drop)
}

func (e *Event) hasRow() bool { return e.Before != nil || e.After != nil }

// editedRow is a row that replaces one of an event's.
type editedRow struct {
	columns []Column // nil for null
	forms   map[string]form
}

// appendEdited appends the event with other rows, less the columns for which drop, if it is set, returns true. It
// regenerates the fields that describe the columns, such as the list of base64-encoded columns.
func (e *Event) appendEdited(b []byte, before, after editedRow, drop func(string) bool) []byte {
	b = append(b, '{')
	for i, m := range e.members {
		switch b = appendName(b, i, m.Name); m.Name {
		case "before":
			b = appendObject(b, before.columns, drop)
		case "after":
			b = appendObject(b, after.columns, drop)
		case "source":
			b = e.Source.appendFor(b, before, after, drop)
		default:
			b = append(b, m.Value...)
		}
	}
	return append(b, '}')
}

// appendFor appends the source of an event with the given rows.
func (o *Origin) appendFor(b []byte, before, after editedRow, drop func(string) bool) []byte {
	forms := o.decodedForms()
	if forms.after == nil && len(before.forms)+len(after.forms) == 0 {
		return append(b, o.text...)
	}
	if len(forms.others) == 0 {
		return append(b, "{}"...)
	}
	if after.columns == nil {
		after = before
	} else if before.columns == nil {
		before = after
	}
	b = appendObject(b, forms.others, nil)
	return append(appendForms(b[:len(b)-1], before.columnForms(drop), after.columnForms(drop)), '}')
}

// columnForms returns the forms of the remaining columns that have one.
func (r editedRow) columnForms(drop func(string) bool) (all []columnForm) {
	for _, c := range r.columns {
		if f, ok := r.forms[c.Name]; ok && !isDropped(c, drop) {
			all = append(all, columnForm{c.Name, f})
		}
	}
	return all
}

func isDropped(c Column, drop func(string) bool) bool { return drop != nil && drop(c.Name) }

// appendObject appends the members that are not dropped as an object, or null if members is nil.
func appendObject(b []byte, members []Column, drop func(string) bool) []byte {
	if members == nil {
		return append(b, "null"...)
	}
	b = append(b, '{')
	count := 0
	for _, m := range members {
		if !isDropped(m, drop) {
			b = append(appendName(b, count, m.Name), m.Value...)
			count++
		}
	}
	return append(b, '}')
}

// appendName appends what precedes the value of an object's member i.
func appendName(b []byte, i int, name string) []byte {
	if i > 0 {
		b = append(b, ',')
	}
	return append(appendText(b, name), ':')
}
