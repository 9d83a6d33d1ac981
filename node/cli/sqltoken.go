package cli

import (
	"context"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/internal/host/backoff"
	"github.com/lsnode/lsnode/node/sql/hrana"
)

// tokenPollInterval is how often the shell checks for a rotated token while a transaction is open.
const tokenPollInterval = 200 * time.Millisecond

// fileToken returns the content of the client's token file, or "" if there is none.
func (s *sqlSession) fileToken() string {
	token, _ := api.ReadToken(s.client.TokenFile)
	return token
}

// awaitLine waits for the next line of input. While a transaction is open, it also watches the token file.
// If the token is rotated, awaitLine sends a harmless request with the new token, because the node would
// roll back a transaction that still uses the old one.
func (s *sqlSession) awaitLine(line func() (string, error)) (string, error) {
	if !hrana.ParseBaton(s.baton).Transaction {
		return line()
	}
	ctx, cancel := context.WithCancel(s.app.ctx)
	var polling sync.WaitGroup
	defer polling.Wait()
	defer cancel()
	polling.Go(func() {
		for backoff.Sleep(ctx, tokenPollInterval) {
			if s.fileToken() != s.token {
				// This request only presents the new token. If it fails, the user's next statement reports that the
				// transaction was lost.
				_, _ = s.send(hrana.Request{Type: "get_autocommit"})
			}
		}
	})
	return line()
}
