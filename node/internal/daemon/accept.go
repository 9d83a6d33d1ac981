package daemon

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/stray"
	"github.com/lsnode/lsnode/node/api"
)

// recordAcceptTimeout limits the wait for the archive to record an acceptance. The archiver retries afterwards.
const recordAcceptTimeout = 3 * time.Second

// accept implements [httpapi.Config].Accept.
func (n *Node) accept(name string) (api.Accepted, error) {
	result := api.Accepted{Databases: []string{}}
	if name != "" { // A stranded file may be a real tenant, so the operator must name it.
		switch verdict, err := n.strays.Accept(context.Background(), name); {
		case err != nil:
			return result, fmt.Errorf("%s: %w", name, err)
		case verdict == stray.Stranded:
			n.log.Info("an operator has accepted that a file is not replicated", "database", name)
			result.Local = true
		case verdict == stray.Harmless && n.databases.Known(name) == nil:
			return result, fmt.Errorf("%s: %w", name, api.ErrUnknownDatabase)
		}
	}
	recording, cancel := context.WithTimeout(context.Background(), recordAcceptTimeout)
	defer cancel()
	for _, d := range n.databases.All() {
		if name != "" && name != d.Name {
			continue
		}
		warned, err := d.Warning.Accept()
		if err != nil {
			return result, fmt.Errorf("withdraw the warning about %s: %w", d.Name, err)
		}
		if warned {
			n.log.Info("an operator has accepted the database's content", "database", d.Name)
			result.Databases = append(result.Databases, d.Name)
			if term := n.roles.Session(); term != nil {
				term.Archiver.ReviewAbandoned(recording, d.Name)
			}
		}
		malformed, err := d.Structure.Accept()
		if err != nil {
			return result, fmt.Errorf("accept that %s is malformed: %w", d.Name, err)
		}
		if malformed {
			n.log.Info("an operator has accepted that the database is malformed", "database", d.Name)
			result.Malformed = append(result.Malformed, d.Name)
		}
	}
	if name == "" && n.app.ClearFailedHook() {
		n.log.Info("an operator has cleared the failure of the promote hook")
		result.Hook = true
	}
	if name == "" && n.app.ClearFailedWrites() {
		n.log.Info("an operator has cleared the problem of failed write requests")
		result.Writes = true
	}
	return result, nil
}
