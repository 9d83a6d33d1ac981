package extension

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"os"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/lsnode/lsnode/internal/core/httpapi"
	"github.com/lsnode/lsnode/internal/sys/budget"
	"github.com/lsnode/lsnode/node/api/hrana"
)

// maxExec limits the encoded size of a statement and its arguments.
const maxExec = 16 << 20

// maxValues is the most arguments that any build of SQLite passes to a function.
const maxValues = 32767

// errGarbled means that an exec request was malformed or incomplete. The start of the next request is then
// unknown, so the connection must be closed.
var errGarbled = errors.New("malformed or incomplete exec request")

// exec handles an "exec" request: it reads a statement and its arguments from the connection and runs it on
// the primary, in its own transaction. It then waits, up to the request's timeout, for the effects to
// become visible locally.
//
// It returns the first value of the first row (NULL if there are no rows) or, if the statement has no
// result columns, the number of rows changed. In both directions a value is encoded as a type letter, a
// length, a colon and the bytes.
func (s *Server) exec(ctx context.Context, conn net.Conn, in *bufio.Reader, request string) (string, error) {
	words, timeout, err := parseRequest(request)
	if err != nil || len(words) != 2 {
		return "", errGarbled
	}
	length, err := strconv.Atoi(words[1])
	if err != nil || length < 0 || length > maxExec {
		return "", errGarbled
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	// A large request waits in its socket instead of failing, because few applications retry a statement.
	if length > budget.Free {
		waiting, cancel := context.WithTimeout(ctx, timeout/2)
		defer cancel()
		if s.limiter.execBytes.Acquire(waiting, int64(length)) != nil {
			return "", cmp.Or(receive(conn, in, io.Discard, length), budget.ErrExhausted)
		}
		defer s.limiter.execBytes.Release(int64(length))
	}
	message := bytes.NewBuffer(make([]byte, 0, length+bytes.MinRead))
	if err := receive(conn, in, message, length); err != nil {
		return "", err
	}
	values, err := decode(message.Bytes())
	if err != nil || len(values) == 0 {
		return "", errGarbled
	}
	sql, isText := values[0].(string)
	if !isText {
		return "", errGarbled
	}
	if !mayWrite(conn, s.path) {
		return "", fmt.Errorf("run a statement on %s: this user may only read the file: %w", s.path, os.ErrPermission)
	}
	pragmas, sql := cutSettings(sql)
	archived := slices.Contains(pragmas, archiveSetting)
	pragmas = slices.DeleteFunc(pragmas, func(pragma string) bool { return pragma == archiveSetting })
	batch, err := batchOf(pragmas, sql, values[1:])
	if err != nil {
		return "", err
	}
	pipeline, err := json.Marshal(hrana.Pipeline{Requests: []hrana.Request{{Type: "batch", Batch: batch}, {Type: "close"}}})
	if err != nil {
		return "", err
	}
	answer, err := s.node.SQL(ctx, httpapi.SQLRequest{Database: s.database, Write: true, Archived: archived, Pipeline: pipeline, Visible: timeout})
	if err != nil {
		return "", err
	}
	return resultOf(answer.Body)
}

// receive copies the length bytes of an exec request from in, which reads conn, to w.
func receive(conn net.Conn, in io.Reader, w io.Writer, length int) error {
	if conn.SetReadDeadline(time.Now().Add(ioTimeout)) != nil {
		return errGarbled
	}
	if _, err := io.CopyN(w, in, int64(length)); err != nil || conn.SetReadDeadline(time.Time{}) != nil {
		return errGarbled
	}
	return nil
}

// batchOf returns a batch that applies the caller's pragmas and then runs the caller's statement. It rejects
// text that is not valid UTF-8, which the JSON protocol would alter.
//
// The SQLite extension always sends foreign_keys as the first pragma, and the statement runs only if that
// pragma succeeds. Later pragmas may fail, because writes must keep working if the primary lacks one.
func batchOf(pragmas []string, sql string, args []any) (*hrana.Batch, error) {
	if !utf8.ValidString(sql) {
		return nil, errors.New("lsnode_exec: the statement is not valid UTF-8; convert it, or pass the bytes as a blob argument")
	}
	statement := hrana.Step{Stmt: hrana.Stmt{SQL: &sql}}
	for i, arg := range args {
		if text, ok := arg.(string); ok && !utf8.ValidString(text) {
			return nil, fmt.Errorf("lsnode_exec: argument %d is text that is not valid UTF-8; "+
				"convert it, or pass it as a blob and write CAST(? AS TEXT)", i+1)
		}
		statement.Stmt.Args = append(statement.Stmt.Args, hrana.ValueOf(arg))
	}
	batch := new(hrana.Batch)
	for _, pragma := range pragmas {
		batch.Steps = append(batch.Steps, hrana.Step{Stmt: hrana.Stmt{SQL: &pragma}})
		statement.Condition = &hrana.Condition{Type: "ok", Step: 0}
	}
	batch.Steps = append(batch.Steps, statement)
	return batch, nil
}

// resultOf returns the statement's result from the response to a batch built by [batchOf], encoded for the
// extension. If the statement failed or was skipped, it returns the reason.
func resultOf(body []byte) (string, error) {
	var answer struct {
		Results []struct {
			Response struct{ Result hrana.BatchResult }
			Error    *hrana.Error
		}
	}
	if err := json.Unmarshal(body, &answer); err != nil {
		return "", fmt.Errorf("%w: read response: %w", ErrUnknowable, err)
	}
	var (
		result  *hrana.StmtResult
		failure *hrana.Error
	)
	if len(answer.Results) > 0 {
		failure = answer.Results[0].Error
		steps := answer.Results[0].Response.Result
		if last := len(steps.Results) - 1; last >= 0 && len(steps.Errors) > last {
			if result = steps.Results[last]; result == nil {
				failure = cmp.Or(steps.Errors[last], steps.Errors[0])
			}
		}
	}
	switch {
	case failure != nil && failure.Code == hrana.OutcomeUnknown:
		return "", fmt.Errorf("%w: %w", ErrUnknowable, failure)
	case failure != nil:
		// The extension reads the number at the start of the message as the SQLite error code.
		return "", fmt.Errorf("%d %w", failure.SQLiteNumber(), failure)
	case result == nil:
		return "", fmt.Errorf("%w: the response has no result for the statement", ErrUnknowable)
	case len(result.Cols) == 0:
		return encode(result.Affected), nil
	case len(result.Rows) == 0:
		return encode(nil), nil
	default:
		value, err := result.Rows[0][0].Native()
		return encode(value), err
	}
}

// encode encodes an SQLite value as a type letter, a length, a colon and the bytes, such as "t2:hi".
func encode(value any) string {
	kind, text := "n", ""
	switch value := value.(type) {
	case int64:
		kind, text = "i", strconv.FormatInt(value, 10)
	case float64:
		kind, text = "f", strconv.FormatInt(int64(math.Float64bits(value)), 10)
	case string:
		kind, text = "t", value
	case []byte:
		kind, text = "b", string(value)
	}
	return kind + strconv.Itoa(len(text)) + ":" + text
}

// decode parses the sequence of values in an exec request.
func decode(message []byte) (all []any, err error) {
	for len(message) > 0 {
		head, rest, ok := bytes.Cut(message, []byte(":"))
		if !ok || len(head) < 2 || len(all) == maxValues {
			return nil, errGarbled
		}
		length, err := strconv.Atoi(string(head[1:]))
		if err != nil || length < 0 || length > len(rest) {
			return nil, errGarbled
		}
		var value any
		text := rest[:length]
		switch head[0] {
		case 'i', 'f':
			integer, err := strconv.ParseInt(string(text), 10, 64)
			if err != nil {
				return nil, errGarbled
			}
			if value = integer; head[0] == 'f' {
				value = math.Float64frombits(uint64(integer))
			}
		case 't':
			value = string(text)
		case 'b':
			value = text
		}
		all, message = append(all, value), rest[length:]
	}
	return all, nil
}
