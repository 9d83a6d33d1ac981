package hrana

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
)

// This file implements libSQL's older HTTP protocol, which DBeaver's driver uses. A request has the form
// {"statements": [SQL, {"q": SQL, "params": VALUES}]}, where VALUES is an array or an object keyed by name.
// Each request gets its own connection. The response is an array with a result or an error for each statement.

// readStatements converts a request in libSQL's older HTTP protocol, {"statements": […]}, to a [Pipeline].
func readStatements(body []byte) (*Pipeline, error) {
	var all struct {
		Statements []json.RawMessage
		Index      Index `json:"replication_index"`
	}
	if err := json.Unmarshal(body, &all); err != nil {
		return nil, err
	}
	if all.Statements == nil {
		return nil, errors.New(`the request has no array "statements"`)
	}
	p := new(Pipeline)
	for i, text := range all.Statements {
		s := &Stmt{Index: all.Index}
		if json.Unmarshal(text, &s.SQL) != nil {
			if err := s.readParams(text); err != nil {
				return nil, fmt.Errorf("statement %d: %w", i+1, err)
			}
		}
		p.Requests = append(p.Requests, Request{Type: "execute", Stmt: s})
	}
	p.Requests = append(p.Requests, Request{Type: "close"})
	return p, nil
}

func (s *Stmt) readParams(text []byte) error {
	var q struct {
		Q      *string
		Params any
	}
	numbers := json.NewDecoder(bytes.NewReader(text))
	numbers.UseNumber() // preserve integers above 2^53
	if err := numbers.Decode(&q); err != nil {
		return err
	}
	s.SQL = q.Q
	switch params := q.Params.(type) {
	case nil:
	case []any:
		for i, param := range params {
			v, err := plainValue(param)
			if err != nil {
				return fmt.Errorf("parameter %d: %w", i+1, err)
			}
			s.Args = append(s.Args, v)
		}
	case map[string]any:
		for name, param := range params {
			v, err := plainValue(param)
			if err != nil {
				return fmt.Errorf("parameter %q: %w", name, err)
			}
			s.NamedArgs = append(s.NamedArgs, NamedArg{Name: name, Value: v})
		}
	default:
		return fmt.Errorf("params: expected an array or an object")
	}
	return nil
}

// plainValue converts a decoded JSON value to a Value. Booleans become 0 or 1, and {"base64": TEXT} becomes
// a blob. An integer that exceeds 64 bits becomes a float, as it does in SQL text.
func plainValue(v any) (Value, error) {
	switch v := v.(type) {
	case nil, string:
		return ValueOf(v), nil
	case json.Number:
		if n, err := v.Int64(); err == nil {
			return ValueOf(n), nil
		}
		f, _ := v.Float64() // the only possible error is an overflow to infinity
		return ValueOf(f), nil
	case bool:
		return ValueOf(map[bool]int64{true: 1}[v]), nil
	case map[string]any:
		if text, ok := v["base64"].(string); ok && len(v) == 1 {
			blob := Value{Type: "blob", Base64: &text}
			_, err := blob.Native()
			return blob, err
		}
	}
	return Value{}, errors.New(`expected null, a boolean, a number, a string or {"base64": "…"}`)
}
