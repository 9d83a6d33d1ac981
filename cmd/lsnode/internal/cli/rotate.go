package cli

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/textfile"
	"github.com/lsnode/lsnode/node/api"
)

// maxTokenText limits the number of bytes read from standard input for a token.
const maxTokenText = 4096

type tokenRotateCmd struct {
	localFlags
	jsonFlag
	NewTokenFile string        `help:"Read the new token from this file, or - for standard input. Default: a random token." placeholder:"FILE"`
	Force        bool          `help:"Continue without unreachable members. You must install the new token on each before it can rejoin."`
	Cancel       bool          `help:"Cancel the rotation in progress, if no node uses the new token yet."`
	Timeout      time.Duration `help:"How long to wait for all nodes. The rotation continues after a timeout." default:"3m"`
}

// Run implements "lsnode token rotate".
func (c *tokenRotateCmd) Run(a *app) error {
	if c.Cancel && (c.Force || c.NewTokenFile != "") {
		return usagef("--cancel cannot be used with --force or --new-token-file")
	}
	wanted := api.Rotate{Force: c.Force, Cancel: c.Cancel}
	var err error
	if wanted.Token, err = c.newToken(a); err != nil {
		return err
	}
	var done api.Rotated
	err = a.adminRequest(&c.localFlags, c.Timeout, func(ctx context.Context, client *api.Client) (err error) {
		done, err = client.RotateToken(ctx, wanted, c.Timeout)
		return err
	})
	if err != nil {
		if c.Cancel {
			return fmt.Errorf("cancel token rotation: %w", err)
		}
		return fmt.Errorf("rotate token: %w", err)
	}
	return c.show(a, done, func() error {
		if done.Cancelled {
			a.messagef("The rotation was cancelled. The cluster keeps its previous token (key %s).\n", done.KeyID)
			return nil
		}
		a.messagef("The cluster now accepts only the new token (key %s), "+
			"stored as cluster.token in each node's data directory.\n"+
			"Update your backup of the token and every place that supplies it (--token-file, configuration files, "+
			"Kubernetes secrets).\n"+
			"If you keep a file from \"lsnode setup --export -o FILE\", export it again.\n",
			done.KeyID)
		for _, name := range done.Left {
			a.messagef("%s was skipped; put the new token in its data directory before you restart it.\n", printable(name))
		}
		return nil
	})
}

// newToken returns the token from --new-token-file, or "" if that flag is not set.
func (c *tokenRotateCmd) newToken(a *app) (string, error) {
	if c.NewTokenFile != "-" {
		if c.NewTokenFile == "" {
			return "", nil
		}
		return api.ReadToken(c.NewTokenFile)
	}
	if a.in == nil {
		return "", usagef("--new-token-file -: there is no standard input")
	}
	text, err := textfile.ReadAll(a.in, "standard input", maxTokenText)
	if err != nil {
		return "", fmt.Errorf("read new token: %w", err)
	}
	token := strings.TrimSpace(text)
	if token == "" {
		return "", usagef("--new-token-file -: standard input has no token")
	}
	return token, nil
}
