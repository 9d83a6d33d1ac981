//go:build linux && cgo

package setup

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
)

func TestServiceCheckFailsForMisnamedDatabase(t *testing.T) {
	ready := func(context.Context, *api.Client) (string, []string, error) { return "ready", nil, nil }
	s := host{cli: CLI{Printable: strings.TrimSpace, Ready: ready}}
	check := func(p api.Finding) error {
		_, err := s.checkService(t.Context(), node.Config{DataDir: serveStatuses(t, api.Status{Problems: []api.Finding{p}})})
		return err
	}
	if err := check(api.Finding{Kind: health.KindDatabase}); err != nil {
		t.Errorf("with another problem: %v, want nil", err)
	}
	if err := check(api.Finding{Code: health.CodeDatabaseName, Transient: true}); err == nil || errors.Is(err, errDatabaseName) {
		t.Errorf("before the comparison: %v, want an error that is not final", err)
	}
	const flag = "--db db=/srv/db.sqlite3"
	if err := check(api.Finding{Code: health.CodeDatabaseName, Remedy: flag}); !errors.Is(err, errDatabaseName) || !strings.Contains(err.Error(), flag) {
		t.Errorf("with a wrong name: %v, want a final error with the flag", err)
	}
}
