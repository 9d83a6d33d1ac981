package fastjson

// Shape holds the properties of a request that determine how much memory encoding/json needs for it.
type Shape struct {
	Parameters int  // length of the longest list of parameters
	Elements   int  // total length of all arrays and lists of parameters; an empty one counts as 1
	Nested     bool // a parameter's value is an array or an object, which no format allows
}

// Measure scans a request in any format without decoding it. The shape of invalid JSON is arbitrary.
func Measure(body []byte) (s Shape) {
	var (
		key           []byte // the latest string
		depth         uint
		records       uint64 // bit set of the depths at which an object other than a list of parameters is open
		list, deepest uint   // depth of the open list of parameters, or 0, and of the objects that it may contain
		parameters    int    // length of that list so far
	)
	for i := 0; i < len(body); i++ {
		switch c := body[i]; c {
		case '"':
			key = body[i:stringEnd(body, i)]
			i += len(key) - 1
		case '}', ']':
			if depth == list {
				list, parameters = 0, 0
			}
			records &^= 1 << depth
			depth--
		case '{', '[':
			switch depth++; {
			case list != 0:
				s.Nested = s.Nested || c == '[' || depth > deepest
			case isOneOf(unquote(key), "args", "params"):
				list, deepest = depth, depth+1
			case isOneOf(unquote(key), "named_args"):
				list, deepest = depth, depth+2
			}
			if c == '{' && depth != list {
				records |= 1 << depth
			}
			fallthrough
		case ',':
			key = nil
			if records&(1<<depth) == 0 {
				s.Elements++
			}
			if depth == list {
				parameters++
				s.Parameters = max(s.Parameters, parameters)
			}
		}
	}
	return s
}
