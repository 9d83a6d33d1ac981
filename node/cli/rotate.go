package cli

import (
	"context"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api"
)

// maxTokenText limits the number of bytes read from standard input for a token.
const maxTokenText = 4096

type tokenRotateCmd struct {
	localFlags
	jsonFlag
	NewTokenFile string        `help:"Read the new token from this file; - is standard input. Default: a new random one." placeholder:"FILE"`
	Force        bool          `help:"Go on without members that don't answer: each has to be given the new token by hand before it can come back."`
	Cancel       bool          `help:"Take back the change that is under way, as long as no node uses the new token."`
	Timeout      time.Duration `help:"How long to wait until all nodes have done it. The change goes on afterwards." default:"3m"`
}

// Run implements "lsnode token rotate".
func (c *tokenRotateCmd) Run(a *app) error {
	if c.Cancel && (c.Force || c.NewTokenFile != "") {
		return usagef("--cancel takes a change back: give neither --force nor --new-token-file with it")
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
		return fmt.Errorf("rotate token: %w", err)
	}
	return c.show(a, done, func() error {
		if done.Cancelled {
			a.messagef("The change is cancelled: the cluster goes by the token that it had (key %s).\n", done.KeyID)
			return nil
		}
		a.messagef("The cluster goes by the new token (key %s) and accepts no other. It is cluster.token in each node's data dir:\n"+
			"put it where you keep a copy, and wherever nodes are given one (--token-file, the configuration, a secret of Kubernetes).\n",
			done.KeyID)
		for _, name := range done.Left {
			a.messagef("%s was left behind: put the new token in its data dir before it is started again.\n", printable(name))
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
	text, err := io.ReadAll(io.LimitReader(a.in, maxTokenText))
	if err != nil {
		return "", fmt.Errorf("read new token: %w", err)
	}
	token := strings.TrimSpace(string(text))
	if token == "" {
		return "", usagef("--new-token-file -: standard input has no token")
	}
	return token, nil
}
