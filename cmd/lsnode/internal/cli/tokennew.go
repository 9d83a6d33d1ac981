//go:build linux && cgo

package cli

import (
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/config"
)

type tokenNewCmd struct {
	jsonFlag
	HTTP    bool     `name:"for-http" help:"Create an HTTP token, for --http-admin-token-file or --http-read-token-file."`
	SQL     []string `name:"for-sql" help:"Create a SQL token with this access, such as app:write or 'shop--*:read', and append it to the -o file, for --http-sql-token-file." placeholder:"DATABASE:ACCESS"`
	Changes []string `name:"for-changes" help:"Create a token that can only read this database's row changes, and append it to the -o file, for --http-sql-token-file." placeholder:"DATABASE"`
	Output  string   `short:"o" help:"Write the token to this file, readable only by its owner. An existing token is kept. Default: print it." placeholder:"FILE"`
}

// addSQL creates a token that grants access to SQL (--for-sql) or row changes (--for-changes), and adds it
// to the file given with -o. It also prints the token, because the user has to pass it to a client.
func (c *tokenNewCmd) addSQL(a *app) error {
	if c.Output == "" || c.HTTP {
		return usagef("--for-sql and --for-changes require -o FILE and cannot be used with --for-http")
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
	fresh, ensure := node.NewToken, config.EnsureToken
	if c.HTTP {
		fresh, ensure = config.NewHTTPToken, config.EnsureHTTPToken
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
			a.messagef("%s already contains a token, which was kept.\n", c.Output)
		}
		return nil
	})
}
