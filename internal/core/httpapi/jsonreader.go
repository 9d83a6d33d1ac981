package httpapi

import (
	"bufio"
	"encoding/json"
	"fmt"

	"github.com/lsnode/lsnode/node/api/hrana"
)

// jsonReader walks a JSON document without holding all of it in memory. A callback that is called for an object
// key or array index must read exactly that one value.
type jsonReader struct{ *json.Decoder }

// object reads the next value, which must be an object or null. It passes each key to the callback, which must
// read that key's value.
func (in jsonReader) object(field func(key string) error) error {
	return in.container('{', func(int) error {
		token, err := in.Token()
		if err != nil {
			return err
		}
		key, _ := token.(string) // the decoder accepts only a string as an object key
		return field(key)
	})
}

// array reads the next value, which must be an array or null. It passes each index to the callback, which must
// read that element.
func (in jsonReader) array(element func(index int) error) error { return in.container('[', element) }

func (in jsonReader) container(open json.Delim, each func(index int) error) error {
	token, err := in.Token()
	if err != nil || token == nil {
		return err
	}
	if token != open {
		return fmt.Errorf("read JSON: got %v, expected %v", token, open)
	}
	return in.members(each)
}

// members reads the rest of an object or array whose opening delimiter has just been read. It calls the
// callback once per member, and then consumes the closing delimiter.
func (in jsonReader) members(each func(index int) error) error {
	for i := 0; in.More(); i++ {
		if err := each(i); err != nil {
			return err
		}
	}
	_, err := in.Token()
	return err
}

// skip discards the next value.
func (in jsonReader) skip() error { return in.Decode(new(json.RawMessage)) }

// copy writes the next JSON value to out. The depth argument is how many levels of nested objects and arrays
// are streamed token by token. Each value that is nested deeper is read into memory whole.
func (in jsonReader) copy(out *bufio.Writer, depth int) error {
	if depth == 0 {
		var value json.RawMessage
		if err := in.Decode(&value); err != nil {
			return err
		}
		_, err := out.Write(value)
		return err
	}
	token, err := in.Token()
	if err != nil {
		return err
	}
	open, isContainer := token.(json.Delim)
	if !isContainer {
		return putJSON(out, token)
	}
	_ = out.WriteByte(byte(open))
	err = in.members(func(i int) error {
		putComma(out, i)
		if open == '{' {
			if err := in.copy(out, 1); err != nil { // copy the member's key
				return err
			}
			_ = out.WriteByte(':')
		}
		return in.copy(out, depth-1)
	})
	if err != nil {
		return err
	}
	if open == '{' {
		return out.WriteByte('}')
	}
	return out.WriteByte(']')
}

// results parses the JSON response to a batch of SQL requests. It calls the first callback for each key in a
// successful request's response object, and the second callback for each failed request.
func (in jsonReader) results(field func(request int, key string) error,
	failed func(request int, e *hrana.Error) error) error {
	result := func(request int) error {
		return in.object(func(key string) error {
			switch key {
			case "response":
				return in.object(func(key string) error { return field(request, key) })
			case "error":
				e := new(hrana.Error)
				if err := in.Decode(e); err != nil {
					return err
				}
				return failed(request, e)
			}
			return in.skip()
		})
	}
	return in.object(func(key string) error {
		if key == "results" {
			return in.array(result)
		}
		return in.skip()
	})
}

// putJSON writes v to out as JSON.
func putJSON(out *bufio.Writer, v any) error {
	text, err := json.Marshal(v)
	if err == nil {
		_, err = out.Write(text)
	}
	return err
}

// putComma writes a comma before every member of an array or object except the first, which has index 0.
func putComma(out *bufio.Writer, index int) {
	if index > 0 {
		_ = out.WriteByte(',')
	}
}
