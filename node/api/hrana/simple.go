package hrana

import (
	"errors"
	"strconv"

	"github.com/lsnode/lsnode/internal/sys/jsonwalk"
)

// This file decodes the most common pipelines without reflection, which would take longer than SQLite needs for a
// query by key.

// errNotSimple stops [readSimple] at input that it leaves to [Unmarshal].
var errNotSimple = errors.New("the pipeline is not simple")

// readSimple decodes a pipeline of single statements, with the same result as [Unmarshal]. It returns false for
// everything else, such as a batch, an unknown field or a syntax error.
func readSimple(body []byte) (*Pipeline, bool) {
	p := new(Pipeline)
	err := jsonwalk.Walk(body, func(r *jsonwalk.Reader) {
		for name := range r.Object() {
			switch string(name) {
			case "baton":
				if r.Peek() != 'n' {
					p.Baton = string(r.Text())
				}
			case "requests":
				readList(r, &p.Requests, readRequest)
			default:
				r.Fail(errNotSimple)
			}
		}
	})
	return p, err == nil
}

// readList reads an array into list. It rejects a repeated field, whose elements encoding/json would merge.
func readList[T any](r *jsonwalk.Reader, list *[]T, read func(*jsonwalk.Reader, *T)) {
	if *list != nil || r.Peek() != '[' {
		r.Fail(errNotSimple)
		return
	}
	*list = []T{}
	for i := range r.Array() {
		var element T
		*list = append(*list, element)
		read(r, &(*list)[i])
	}
}

func readRequest(r *jsonwalk.Reader, q *Request) {
	for name := range r.Object() {
		switch string(name) {
		case "type":
			q.Type = string(r.Text())
		case "stmt":
			if q.Stmt != nil || r.Peek() != '{' {
				r.Fail(errNotSimple)
			}
			q.Stmt = new(Stmt)
			readStmt(r, q.Stmt)
		default:
			r.Fail(errNotSimple)
		}
	}
}

func readStmt(r *jsonwalk.Reader, s *Stmt) {
	for name := range r.Object() {
		switch string(name) {
		case "sql":
			s.SQL = new(string(r.Text()))
		case "args":
			readList(r, &s.Args, readValue)
		case "named_args":
			readList(r, &s.NamedArgs, readNamedArg)
		case "want_rows":
			kind := r.Peek()
			if kind != 't' && kind != 'f' {
				r.Fail(errNotSimple)
			}
			s.WantRows = new(kind == 't')
		default:
			r.Fail(errNotSimple)
		}
	}
}

func readNamedArg(r *jsonwalk.Reader, a *NamedArg) {
	for name := range r.Object() {
		switch string(name) {
		case "name":
			a.Name = string(r.Text())
		case "value":
			readValue(r, &a.Value)
		default:
			r.Fail(errNotSimple)
		}
	}
}

func readValue(r *jsonwalk.Reader, v *Value) {
	for name := range r.Object() {
		switch string(name) {
		case "type":
			v.Type = string(r.Text())
		case "value":
			v.Value = readScalar(r)
		case "base64":
			v.Base64 = new(string(r.Text()))
		default:
			r.Fail(errNotSimple)
		}
	}
}

// readScalar reads a string, or a number in the range of a float64.
func readScalar(r *jsonwalk.Reader) any {
	if r.Peek() != '0' {
		return string(r.Text())
	}
	f, err := strconv.ParseFloat(string(r.Raw()), 64)
	r.Fail(err)
	return f
}
