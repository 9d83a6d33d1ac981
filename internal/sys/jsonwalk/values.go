package jsonwalk

import "iter"

// Value is one of the values that [Values] finds. Its slices may refer to the input.
type Value struct {
	Kind  byte   // as returned by [Reader.Peek]
	Depth int    // number of enclosing objects and arrays
	First bool   // no value precedes this one in its object or array
	Name  []byte // nil unless the value is a member of an object
	Raw   []byte // JSON text; nil for an object or array
}

// Values yields the values at every depth of data, each object or array before its contents. It does not recurse, so
// deep nesting costs little memory. It stops silently at the first syntax error. Each Value is reused for the next.
func Values(data []byte) iter.Seq[*Value] {
	return func(yield func(*Value) bool) {
		_ = Walk(data, func(r *Reader) {
			var v Value
			for r.nextValue(&v) && yield(&v) && r.leaveFinished() {
			}
		})
	}
}

// nextValue reads a scalar or an opening bracket into v, with any name before it. It returns false after an error.
func (r *Reader) nextValue(v *Value) bool {
	depth := r.in.StackDepth()
	parent, length := r.in.StackIndex(depth)
	v.Depth, v.First, v.Name, v.Raw = depth, length == 0, nil, nil
	if parent == '{' {
		v.Name, _ = Unquote(r.retain(r.Raw()))
	}
	if v.Kind = r.Peek(); v.Kind == '{' || v.Kind == '[' {
		r.token()
	} else {
		v.Raw = r.retain(r.Raw())
	}
	return r.err == nil
}

// leaveFinished reads any closing brackets, and reports whether the top-level value continues.
func (r *Reader) leaveFinished() bool {
	for r.in.StackDepth() > 0 {
		if next := r.Peek(); next != '}' && next != ']' {
			return true
		}
		r.token()
	}
	return false
}
