//go:build linux && cgo

package cli

import (
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/config"
)

type tokenNewCmd struct {
	jsonFlag
	HTTP    bool     `name:"for-http" help:"Make one for the endpoints: for a file of --http-admin-token-file or --http-read-token-file."`
	SQL     []string `name:"for-sql" help:"Make one that opens databases for SQL clients, as in app:write or 'shop--*:read', and add it to the file of -o, which is for --http-sql-token-file." placeholder:"DATABASE:MAY"`
	Changes []string `name:"for-changes" help:"Create a token that may only follow the row changes of this database, and add it to the file of -o, which is for --http-sql-token-file." placeholder:"DATABASE"`
	Output  string   `short:"o" help:"Write it to this file, which only its owner can read; a token that is there already stays. Default: show it." placeholder:"FILE"`
}

// addSQL creates a token that grants access to SQL (--for-sql) or row changes (--for-changes), and adds it
// to the file given with -o. It also prints the token, because the user has to pass it to a client.
func (c *tokenNewCmd) addSQL(a *app) error {
	if c.Output == "" || c.HTTP {
		return usagef("--for-sql and --for-changes need the file to which the token is added, as -o, and no --for-http")
	}
	rules := c.SQL
	for _, database := range c.Changes {
		rules = append(rules, database+":changes")
	}
	token, err := config.AddSQLToken(c.Output, rules)
	if err != nil {
		return err
	}
	return c.showLine(a, map[string]string{"token": token, "path": c.Output}, token)
}

// Run implements "lsnode token new".
func (c *tokenNewCmd) Run(a *app) error {
	fresh, ensure := node.NewToken, node.EnsureToken
	if c.HTTP {
		fresh, ensure = node.NewHTTPToken, node.EnsureHTTPToken
	}
	if len(c.SQL)+len(c.Changes) > 0 {
		return c.addSQL(a)
	}
	if c.Output == "" {
		token := fresh()
		return c.showLine(a, map[string]string{"token": token}, token)
	}
	made, err := ensure(c.Output)
	if err != nil {
		return err
	}
	return c.show(a, map[string]any{"path": c.Output, "made": made}, func() error {
		if !made {
			a.messagef("%s holds a token already, which stays.\n", c.Output)
		}
		return nil
	})
}
