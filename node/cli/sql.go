package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sql/hrana"
)

type sqlCmd struct {
	localFlags
	jsonFlag
	CSV    bool          `name:"csv" help:"Print rows as comma-separated values, with a line of names first."`
	Commit enumValue     `help:"What a write waits for: ${enum}." enum:"majority,archive,no" default:"majority"`
	Time   time.Duration `help:"How long a transaction may take and be silent, while the application's own writers wait for it. Default: 10s, and 2s between two statements." placeholder:"DURATION"`
	DB     string        `arg:"" name:"db" help:"Name of the database."`
	SQL    string        `arg:"" optional:"" name:"sql" help:"Statements. Default: those of standard input; on a terminal, one after the other."`
}

// Run implements "lsnode sql".
func (c *sqlCmd) Run(a *app) error {
	if c.CSV && c.JSON {
		return usagef("--csv and --json are both given: give one of them")
	}
	client, err := c.adminClient()
	if err != nil {
		return err
	}
	s := &sqlSession{sqlCmd: c, app: a, client: client}
	if c.SQL == "" && isTerminal(a.out) {
		if done, err := s.shell(); done {
			return err
		}
	}
	text := c.SQL
	if text == "" && a.in != nil {
		all, err := io.ReadAll(a.in)
		if err != nil {
			return fmt.Errorf("read statements: %w", err)
		}
		text = string(all)
	}
	err = s.run(text)
	return errors.Join(err, s.close(err == nil))
}

// sqlSession is a SQL session with one database, over the HTTP protocol Hrana. Each response contains a
// baton: a string that identifies the session in the next request.
type sqlSession struct {
	*sqlCmd
	app    *app
	client *api.Client
	baton  string
	token  string // content of the token file at the last request
}

// run executes the statements in text and prints their results, up to the first that fails.
func (s *sqlSession) run(text string) error {
	results, err := s.send(hrana.Request{Type: "sequence", SQL: &text, WantRows: true})
	if err != nil {
		return err
	}
	if s.JSON {
		return s.showJSON(results)
	}
	for i, result := range results.Results {
		if err := results.Errors[i]; err != nil {
			return err
		}
		if err := s.show(result); err != nil {
			return err
		}
	}
	return nil
}

// close ends the session, which rolls back any open transaction. If report is true, close returns an error
// when the request fails or a transaction was still open. If report is false, it always returns nil.
func (s *sqlSession) close(report bool) error {
	open := hrana.ParseBaton(s.baton).Transaction
	if s.baton != "" {
		if _, err := s.send(hrana.Request{Type: "close"}); err != nil && report {
			return err
		}
	}
	if open && report {
		return errors.New("a transaction was left open and is rolled back: end it with COMMIT")
	}
	return nil
}

// send sends one request and returns its results.
func (s *sqlSession) send(q hrana.Request) (none hrana.BatchResult, err error) {
	body, err := json.Marshal(hrana.Pipeline{Baton: s.baton, Requests: []hrana.Request{q}})
	if err != nil {
		return none, err
	}
	s.token = s.fileToken()
	err = s.app.request(&s.localFlags, max(s.Time, sqlTimeout), func(ctx context.Context) (err error) {
		body, err = s.client.SQL(ctx, s.DB, body, string(s.Commit), s.Time)
		return err
	})
	if err != nil {
		return none, err
	}
	var response struct {
		Baton   string
		Results []struct {
			Response struct{ Result hrana.BatchResult }
			Error    *hrana.Error
		}
	}
	if err := json.Unmarshal(body, &response); err != nil || len(response.Results) != 1 {
		return none, fmt.Errorf("read answer of node at %s: %w", s.client.Address,
			errors.Join(err, errors.New("it is no answer to SQL")))
	}
	s.baton = response.Baton
	result := response.Results[0]
	if result.Error != nil {
		return none, result.Error
	}
	return result.Response.Result, nil
}

// sqlTimeout is the minimum client-side timeout of a SQL request. It leaves the node enough time to find a
// primary and run a slow query.
const sqlTimeout = time.Minute
