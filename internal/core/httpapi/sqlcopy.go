package httpapi

import (
	"bufio"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// This file has the steps with which a responder reads a response and writes its translation, without holding either
// in memory.

// readResults reads the JSON response to a pipeline. It calls field for each member of a successful request's
// response, and failed for each failed request. The member's value is skipped unless field reads it.
func readResults(in *jsonwalk.Reader, field func(request int, name string), failed func(request int, e *hrana.Error)) {
	result := func(request int) {
		for name := range in.Object() {
			switch string(name) {
			case "response":
				for name := range in.Object() {
					field(request, string(name))
				}
			case "error":
				e := new(hrana.Error)
				if in.Decode(e); in.Err() == nil {
					failed(request, e)
				}
			}
		}
	}
	for name := range in.Object() {
		if string(name) != "results" {
			continue
		}
		for request := range in.Array() {
			result(request)
		}
	}
}

// copyJSON copies the next value. The depth argument is how many levels of nested objects and arrays are streamed.
// Each value that is nested deeper is read into memory whole.
func copyJSON(out *bufio.Writer, in *jsonwalk.Reader, depth int) {
	switch kind := in.Peek(); {
	case depth > 0 && kind == '{':
		_ = out.WriteByte('{')
		members := 0
		for name := range in.Object() {
			putName(out, members, name)
			members++
			copyJSON(out, in, depth-1)
		}
		_ = out.WriteByte('}')
	case depth > 0 && kind == '[':
		putArray(out, in, func() { copyJSON(out, in, depth-1) })
	default:
		putRaw(out, in)
	}
}

// putArray translates an array. It calls element to read and write each element.
func putArray(out *bufio.Writer, in *jsonwalk.Reader, element func()) {
	_ = out.WriteByte('[')
	for i := range in.Array() {
		putComma(out, i)
		element()
	}
	in.Fail(out.WriteByte(']')) // ends the translation if the client is gone
}

// putRaw copies the next value whole.
func putRaw(out *bufio.Writer, in *jsonwalk.Reader) { _, _ = out.Write(in.Raw()) }

// putName starts the member of an object that has the given index.
func putName(out *bufio.Writer, index int, name []byte) {
	putComma(out, index)
	putString(out, name)
	_ = out.WriteByte(':')
}

func putString[Text string | []byte](out *bufio.Writer, text Text) {
	_, _ = out.Write(jsonwalk.AppendString(out.AvailableBuffer(), text))
}

// putComma writes a comma before every member of an array or object except the first, which has index 0.
func putComma(out *bufio.Writer, index int) {
	if index > 0 {
		_ = out.WriteByte(',')
	}
}
