package debezium

import (
	"bytes"
	"encoding/json"
)

// Shorten replaces the longest values of a row event with [Unavailable] until the event fits in limit
// bytes. The result may still exceed the limit.
func Shorten(event []byte, limit int) []byte {
	var parts map[string]json.RawMessage
	if json.Unmarshal(event, &parts) != nil {
		return event
	}
	for longest := limit / 2; longest > 100 && len(event) > limit; longest /= 4 {
		for _, image := range []string{"before", "after"} {
			var row map[string]json.RawMessage
			if json.Unmarshal(parts[image], &row) != nil || row == nil {
				continue
			}
			for name, value := range row {
				if len(value) > longest {
					row[name] = json.RawMessage(`"` + Unavailable + `"`)
				}
			}
			parts[image] = marshalUnescaped(row)
		}
		event = marshalUnescaped(parts)
	}
	return event
}

// marshalUnescaped encodes v as JSON without HTML escaping.
func marshalUnescaped(v any) []byte {
	var out bytes.Buffer
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	_ = e.Encode(v) // cannot fail: v was decoded from JSON
	return bytes.TrimSuffix(out.Bytes(), []byte("\n"))
}
