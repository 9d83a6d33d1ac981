package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

const sqlToken = "consistency-suite-token-for-sql-clients"

// The suite has its own types for the SQL protocol, so that it shares no mistake with the server.
type (
	pipeline struct {
		Baton    *string      `json:"baton"`
		Requests []sqlRequest `json:"requests"`
	}
	sqlRequest struct {
		Type      string       `json:"type"`
		Statement sqlStatement `json:"stmt,omitzero"`
	}
	sqlStatement struct {
		SQL  string     `json:"sql"`
		Args []sqlValue `json:"args,omitempty"`
	}
	sqlValue struct {
		Type  string `json:"type"`
		Value string `json:"value"`
	}
	pipelineResponse struct {
		Baton   *string
		Code    string // set if the whole request failed
		Results []struct {
			Type     string
			Error    struct{ Code string }
			Response struct{ Result struct{ Rows [][]sqlValue } }
		}
	}
)

var closeStream = sqlRequest{Type: "close"}

// execute returns the request that runs a statement with text parameters.
func execute(sql string, args []any) sqlRequest {
	s := sqlStatement{SQL: sql}
	for _, arg := range args {
		s.Args = append(s.Args, sqlValue{"text", arg.(string)})
	}
	return sqlRequest{"execute", s}
}

// sendSQL sends requests on the client's stream, and reports whether all succeeded. It sets the operation's outcome
// from the first error, and its result from the last statement that returned a row.
func (c *client) sendSQL(ctx context.Context, n *testcluster.Node, o *model.Op, requests ...sqlRequest) bool {
	header := http.Header{"Authorization": {"Bearer " + sqlToken}}
	if c.workload.commit != "" {
		header.Set("Lsnode-Commit", c.workload.commit)
	}
	body, _ := json.Marshal(pipeline{c.baton, requests}) // never fails
	r, err := c.send(ctx, n, http.MethodPost, n.HTTP+"/db/"+testcluster.DatabaseName+"/v3/pipeline", header, body)
	o.SQL, o.Bookmark = true, r.header.Get(bookmarkHeader)
	var decoded pipelineResponse
	if err = cmp.Or(err, json.Unmarshal(r.body, &decoded)); err != nil {
		o.Outcome, o.Reason = unanswered(err)
		return false
	}
	if r.status == http.StatusOK {
		o.Reason, c.baton = "", decoded.Baton
	} else {
		o.Reason = cmp.Or(decoded.Code, fmt.Sprint(r.status))
	}
	for _, result := range decoded.Results {
		if result.Type != "ok" {
			o.Reason = cmp.Or(o.Reason, result.Error.Code, "no error code")
		} else if rows := result.Response.Result.Rows; len(rows) > 0 {
			o.Result = rows[0][0].Value
		}
	}
	o.Outcome = sqlOutcome(o.Reason)
	return o.Outcome == model.OK
}

// sqlOutcome returns the meaning of an error code according to docs/reference/sql.md.
func sqlOutcome(code string) model.Outcome {
	switch code {
	case "":
		return model.OK
	case "NO_PRIMARY", "TOO_MANY_REQUESTS", "READ_FAILED", "SQLITE_BUSY", "SQLITE_READONLY":
		return model.Refused
	case "TRANSACTION_LOST", "TRANSACTION_TIMEOUT":
		return model.Lost
	}
	return model.Unknown
}
