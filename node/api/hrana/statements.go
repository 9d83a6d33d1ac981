package hrana

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
)

// This file implements libSQL's older HTTP protocol, which DBeaver's driver uses. A request has the form
// {"statements": [SQL, {"q": SQL, "params": VALUES}]}, where VALUES is an array or an object keyed by name.
// Each request gets its own connection. The response is an array with a result or an error for each statement.

// statementsRequest is a request whose statements are not decoded yet.
type statementsRequest struct {
	Statements []json.RawMessage `json:"statements"`
	Index      Index             `json:"replication_index"`
}

// statementObject is a statement that may have parameters.
type statementObject struct {
	Q      *string         `json:"q"`
	Params json.RawMessage `json:"params"`
}

// readStatements converts a request in libSQL's older HTTP protocol, {"statements": […]}, to a [Pipeline].
func readStatements(body []byte) (*Pipeline, error) {
	all, err := Unmarshal[statementsRequest](body)
	if err != nil {
		return nil, err
	}
	if all.Statements == nil {
		return nil, errors.New(`the request has no array "statements"`)
	}
	p := &Pipeline{Requests: make([]Request, 0, len(all.Statements)+1)}
	for i, text := range all.Statements {
		s := &Stmt{Index: all.Index}
		if err := s.readStatement(text); err != nil {
			return nil, fmt.Errorf("statement %d: %w", i+1, err)
		}
		p.Requests = append(p.Requests, Request{Type: "execute", Stmt: s})
	}
	p.Requests = append(p.Requests, Request{Type: "close"})
	return p, nil
}

// readStatement reads a string of SQL or a [statementObject].
func (s *Stmt) readStatement(text []byte) error {
	if sql, ok := jsonwalk.Unquote(text); ok {
		s.SQL = new(string(sql))
		return nil
	}
	q, err := Unmarshal[statementObject](text)
	if s.SQL = q.Q; err != nil || q.Params == nil {
		return err
	}
	return jsonwalk.Walk(q.Params, func(r *jsonwalk.Reader) {
		switch r.Peek() {
		case 'n':
		case '[':
			s.readArgs(r)
		case '{':
			s.readNamedArgs(r)
		default:
			r.Fail(errors.New("params: expected an array or an object"))
		}
	})
}

func (s *Stmt) readArgs(r *jsonwalk.Reader) {
	for i := range r.Array() {
		v, err := plainValue(r.Raw())
		if err != nil {
			r.Fail(fmt.Errorf("parameter %d: %w", i+1, err))
		}
		s.Args = append(s.Args, v)
	}
}

func (s *Stmt) readNamedArgs(r *jsonwalk.Reader) {
	params := map[string][]byte{} // If a name is repeated, its last value counts.
	for _, member := range r.Members() {
		params[member.Name] = member.Value
	}
	for name, param := range params {
		v, err := plainValue(param)
		if err != nil {
			r.Fail(fmt.Errorf("parameter %q: %w", name, err))
		}
		s.NamedArgs = append(s.NamedArgs, NamedArg{Name: name, Value: v})
	}
}

var errNotPlain = errors.New(`expected null, a boolean, a number, a string or {"base64": "…"}`)

// plainValue converts a JSON value to a Value. Booleans become 0 or 1, and {"base64": TEXT} becomes
// a blob. An integer that exceeds 64 bits becomes a float, as it does in SQL text.
func plainValue(raw []byte) (Value, error) {
	if text, ok := jsonwalk.Unquote(raw); ok {
		return ValueOf(string(text)), nil
	}
	switch {
	case string(raw) == "null":
		return ValueOf(nil), nil
	case string(raw) == "false":
		return ValueOf(int64(0)), nil
	case string(raw) == "true":
		return ValueOf(int64(1)), nil
	case bytes.HasPrefix(raw, []byte("[")):
		return Value{}, errNotPlain
	case bytes.HasPrefix(raw, []byte("{")):
		return plainBlob(raw)
	}
	if n, err := strconv.ParseInt(string(raw), 10, 64); err == nil {
		return ValueOf(n), nil
	}
	f, _ := strconv.ParseFloat(string(raw), 64) // the only possible error is an overflow to infinity
	return ValueOf(f), nil
}

// plainBlob converts {"base64": TEXT} to a Value.
func plainBlob(raw []byte) (Value, error) {
	object, err := Unmarshal[map[string]json.RawMessage](raw)
	text, ok := jsonwalk.Unquote((*object)["base64"])
	if err != nil || !ok || len(*object) != 1 {
		return Value{}, errNotPlain
	}
	blob := Value{Type: "blob", Base64: new(string(text))}
	_, err = blob.Native()
	return blob, err
}
