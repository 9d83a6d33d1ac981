package hrana

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"
)

// This file implements libSQL's older HTTP protocol, which DBeaver's driver uses. A request has the form
// {"statements": [SQL, {"q": SQL, "params": VALUES}]}, where VALUES is an array or an object keyed by name.
// Each request gets its own connection. The response is an array with a result or an error for each
// statement.

// readStatements converts a request in the older protocol to a pipeline.
func readStatements(body []byte) (*Pipeline, error) {
	var all struct{ Statements []json.RawMessage }
	if err := json.Unmarshal(body, &all); err != nil {
		return nil, err
	}
	p := new(Pipeline)
	for i, text := range all.Statements {
		s := new(Stmt)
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
		for _, v := range params {
			s.Args = append(s.Args, plainValue(v))
		}
	case map[string]any:
		for name, v := range params {
			s.NamedArgs = append(s.NamedArgs, NamedArg{Name: name, Value: plainValue(v)})
		}
	default:
		return fmt.Errorf("params: want an array or an object")
	}
	return nil
}

// plainValue converts a decoded JSON value to a Value. Booleans become 0 or 1, and arrays and objects
// become NULL.
func plainValue(v any) Value {
	switch v := v.(type) {
	case json.Number:
		if n, err := v.Int64(); err == nil && !strings.ContainsAny(v.String(), ".eE") {
			return ValueOf(n)
		}
		f, _ := v.Float64()
		return ValueOf(f)
	case bool:
		return ValueOf(map[bool]int64{true: 1}[v])
	case string:
		return ValueOf(v)
	}
	return ValueOf(nil)
}

// writeStatements encodes a response in the older protocol.
func writeStatements(a *Answer) ([]byte, error) {
	type results struct {
		Columns []string `json:"columns"`
		Rows    [][]any  `json:"rows"`
		Written int64    `json:"rows_written"`
	}
	type answer struct {
		Error   string   `json:"error,omitempty"`
		Results *results `json:"results,omitempty"`
	}
	all := make([]answer, len(a.Results)-1) // omit the result of the final close request
	for i := range all {
		if e := a.Results[i].Error; e != nil {
			all[i].Error = e.Message
			continue
		}
		got, ok := a.Results[i].Response.Result.(*StmtResult)
		if !ok {
			return nil, fmt.Errorf("a %T is no result of a statement", a.Results[i].Response.Result)
		}
		all[i].Results = &results{Columns: []string{}, Rows: make([][]any, len(got.Rows)), Written: got.Affected}
		for _, col := range got.Cols {
			all[i].Results.Columns = append(all[i].Results.Columns, col.Name)
		}
		for at, row := range got.Rows {
			for _, v := range row {
				all[i].Results.Rows[at] = append(all[i].Results.Rows[at], v.plain())
			}
		}
	}
	return json.Marshal(all)
}

// plain converts v to its JSON representation in the older protocol.
func (v Value) plain() any {
	switch v.Type {
	case "integer":
		return json.Number(fmt.Sprint(v.Value))
	case "blob":
		return map[string]string{"base64": *v.Base64}
	}
	return v.Value
}
