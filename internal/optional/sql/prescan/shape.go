package prescan

import "github.com/lsnode/lsnode/internal/sys/jsonwalk"

// Shape holds the properties of a request that determine how much memory its decoding needs.
type Shape struct {
	Parameters int  // length of the longest list of parameters
	Elements   int  // total length of all arrays and lists of parameters; an empty one counts as 1
	Nested     bool // a parameter's value is an array or an object, which no format allows
}

// Measure scans a request in any format.
func Measure(body []byte) (s Shape) {
	var (
		records       depthSet // open objects other than lists of parameters
		list, deepest int      // depth of the open list's parameters, or 0, and of the objects that the list may contain
		parameters    int      // length of that list so far
	)
	for v := range jsonwalk.Values(body) {
		if v.Depth < list {
			list, parameters = 0, 0
		}
		if list != 0 && v.Depth == list {
			parameters++
			s.Parameters = max(s.Parameters, parameters)
		}
		if !v.First && !records.has(v.Depth) {
			s.Elements++
		}
		if v.Raw != nil {
			continue
		}
		inside := v.Depth + 1
		switch {
		case list != 0:
			s.Nested = s.Nested || v.Kind == '[' || inside > deepest
		case isOneOf(v.Name, "args", "params"):
			list, deepest = inside, inside+1
		case isOneOf(v.Name, "named_args"):
			list, deepest = inside, inside+2
		}
		isRecord := v.Kind == '{' && inside != list
		if records.set(inside, isRecord); !isRecord {
			s.Elements++
		}
	}
	return s
}
