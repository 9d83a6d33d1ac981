package cli

import (
	"bytes"
	"encoding/json"
	"time"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/optional/cdc/debezium"
	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
)

// changeFormatter formats a series of change events as text. The zero value is ready to use.
type changeFormatter struct {
	event debezium.Event
	line  []byte

	// stamp is the text for the Unix time stampTime, which the events of a transaction share.
	stampTime int64
	stamp     []byte
}

// describeChange is like [changeFormatter.describe] for a single event.
func describeChange(kind string, data []byte) string {
	return new(changeFormatter).describe(kind, data)
}

// describe formats a change event as one line of text. It returns "" for events that the text output omits.
func (f *changeFormatter) describe(kind string, data []byte) string {
	if f.event.Decode(data) != nil {
		return printable(kind + " " + string(data))
	}
	switch kind {
	case "transaction":
		return ""
	case "complete":
		return "these were all rows; from now on there are changes only"
	case "begin", "warning", "schema":
		return printable(f.describeNotice(kind, data))
	case "renumbered":
		return printable(string(f.timeStamp()) + f.event.Source.Table + ": its rows have the rowids 1, 2, 3 … now")
	}
	f.line = appendRowChange(append(f.line[:0], f.timeStamp()...), &f.event)
	return printable(string(f.line))
}

// describeNotice formats a "begin", "warning" or "schema" event.
func (f *changeFormatter) describeNotice(kind string, data []byte) string {
	var e struct {
		Reason, Message, DDL string
		TableChanges         []struct{ Type, ID string }
	}
	switch {
	case json.Unmarshal(data, &e) != nil:
		return kind + " " + string(data)
	case kind == "begin":
		return "all rows follow: " + e.Reason
	case kind == "warning":
		return e.Message
	case len(e.TableChanges) == 0:
		return ""
	}
	text := string(f.timeStamp()) + e.TableChanges[0].Type + " TABLE " + e.TableChanges[0].ID
	if e.DDL != "" {
		text += ": " + e.DDL
	}
	return text
}

// timeStamp returns the start of the current event's line, which is empty if the event has no time.
func (f *changeFormatter) timeStamp() []byte {
	at := f.event.Source.Time
	if at == 0 {
		return nil
	}
	if at != f.stampTime {
		f.stampTime, f.stamp = at, time.UnixMilli(at).Local().AppendFormat(f.stamp[:0], "2006-01-02 15:04:05.000  ")
	}
	return f.stamp
}

// appendRowChange formats a row event.
func appendRowChange(b []byte, e *debezium.Event) []byte {
	b = append(append(b, e.Source.Table...), ' ')
	for i, c := range e.Key {
		if i > 0 {
			b = append(b, '/')
		}
		b = appendColumnValue(b, c.Value)
	}
	switch e.Op {
	case "d":
		return appendColumns(append(b, " deleted: "...), e.Before)
	case "c":
		return appendColumns(append(b, " added: "...), e.After)
	case "r":
		return appendColumns(append(b, ": "...), e.After)
	}
	return appendChangedColumns(append(b, ": "...), e.Before, e.After)
}

// appendColumns formats each column as "name=value".
func appendColumns(b []byte, row []debezium.Column) []byte {
	for i, c := range row {
		if i > 0 {
			b = append(b, ", "...)
		}
		b = appendColumnValue(append(append(b, c.Name...), '='), c.Value)
	}
	return b
}

// appendChangedColumns formats the columns that an update has changed.
func appendChangedColumns(b []byte, before, after []debezium.Column) []byte {
	separator := ""
	for i, c := range after {
		var was []byte
		if i < len(before) {
			was = before[i].Value
		}
		if bytes.Equal(was, c.Value) {
			continue
		}
		b = append(append(append(b, separator...), c.Name...), ' ')
		b = appendColumnValue(append(appendColumnValue(b, was), " → "...), c.Value)
		separator = ", "
	}
	return b
}

// maxValueRunes is the length at which the text output truncates a string value.
const maxValueRunes = 60

// appendColumnValue formats a JSON value.
func appendColumnValue(b, value []byte) []byte {
	text, isText := jsonwalk.Unquote(value)
	switch {
	case string(value) == "null":
		return append(b, "NULL"...)
	case !isText:
		return append(b, value...)
	case len(text) <= maxValueRunes:
		return append(b, text...)
	}
	end := 0
	for range maxValueRunes {
		_, size := utf8.DecodeRune(text[end:])
		end += size
	}
	if b = append(b, text[:end]...); end < len(text) {
		b = append(b, "…"...)
	}
	return b
}
