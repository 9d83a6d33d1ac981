//go:build linux && cgo

package setup

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbfile"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/core/replication/initial"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/proxy"
	"github.com/lsnode/lsnode/walstream/sqlitedb"
)

// serveStatuses returns the data directory of a node that responds with the given statuses in turn, and repeats the last.
func serveStatuses(t *testing.T, all ...api.Status) string {
	var served atomic.Int32
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(all[min(int(served.Add(1)), len(all))-1])
	}))
	t.Cleanup(server.Close)
	dir := t.TempDir()
	if err := api.WriteEndpoint(dir, api.Endpoint{Address: server.Listener.Addr().String()}); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestFinalRefusalsEndTheWait(t *testing.T) {
	s := host{cli: CLI{Printable: strings.TrimSpace}}
	for cause, want := range map[error]bool{
		dbfile.ErrUnrecognised: true,
		&dbfile.Undecided{Reason: initial.Conflict, Conflict: true}: true,
		&sqlitedb.Refusal{Reason: sqlitedb.NoAccess}:                true,
		&sqlitedb.Refusal{Reason: sqlitedb.NotDatabase}:             true,
		&sqlitedb.Refusal{Reason: sqlitedb.Encrypted}:               true,
		&sqlitedb.Refusal{Reason: sqlitedb.NotRegular}:              true,
		&sqlitedb.Refusal{Reason: sqlitedb.TooNew}:                  true,
		&sqlitedb.Refusal{Reason: sqlitedb.Exclusive}:               false,
		dbfile.ErrForeign: false,
	} {
		progress := dbfile.NewProgress()
		progress.SetState(api.StateRefused, fmt.Errorf("replicate: %w", cause))
		sent := progress.Status("app", "", time.Now())
		cfg := node.Config{DataDir: serveStatuses(t, api.Status{Databases: []api.Database{sent}}), Databases: []node.Database{{Name: "app"}}}
		if got := s.finalRefusal(t.Context(), cfg) != nil; got != want {
			t.Errorf("%v, sent with the code %q: final = %t, want %t", cause, sent.ErrorCode, got, want)
		}
	}
}

const drillAdvice = `; to test the application on this standby, run "lsnode drill --switchover --to n2"`

func TestAwaitAdvisesADrillOnAStandby(t *testing.T) {
	ready := func(context.Context, *api.Client) (string, []string, error) { return "ready", nil, nil }
	s := host{cli: CLI{Printable: strings.TrimSpace, Ready: ready}}
	for _, c := range []struct {
		role      api.Role
		noPromote bool
		want      string
	}{{api.RolePrimary, false, "ready"}, {api.RoleFollower, false, "ready" + drillAdvice}, {api.RoleFollower, true, "ready"}} {
		cfg := node.Config{DataDir: serveStatuses(t, api.Status{Node: "n2", Role: c.role}), Exec: "server", ExecOn: node.ExecPrimary, NoPromote: c.noPromote}
		if got, err := s.checkService(t.Context(), cfg); got != c.want {
			t.Errorf("%+v: checkService() = %q, %v", c, got, err)
		}
	}
}

func TestAwaitAcceptsAStoppedProcessOnlyWhereItIsNotDue(t *testing.T) {
	ready := func(context.Context, *api.Client) (string, []string, error) { return "ready", nil, nil }
	s := host{cli: CLI{Printable: strings.TrimSpace, Ready: ready}}
	stopped, replicas := &api.Application{State: api.ApplicationStopped}, []api.Database{{State: api.StateStreaming}}
	onPrimary, always := node.Config{Exec: "server", ExecOn: node.ExecPrimary}, node.Config{Exec: "server", ExecOn: node.ExecAlways}
	worker := node.Config{ExecPrimary: "work"}
	proxied := node.Config{Exec: "server", Proxies: []proxy.Route{{Target: "127.0.0.1:0"}}}
	for name, c := range map[string]struct {
		cfg       node.Config
		status    api.Status
		wantReady bool
	}{
		"a candidate":                 {onPrimary, api.Status{Role: api.RoleCandidate, Application: stopped}, false},
		"a fenced node":               {onPrimary, api.Status{Role: api.RoleFenced, Application: stopped}, false},
		"the primary":                 {onPrimary, api.Status{Role: api.RolePrimary, Application: stopped}, false},
		"a standby":                   {onPrimary, api.Status{Role: api.RoleFollower, Application: stopped, Databases: replicas}, true},
		"a follower with replicas":    {always, api.Status{Role: api.RoleFollower, Application: stopped, Databases: replicas}, false},
		"a follower without replicas": {always, api.Status{Role: api.RoleFollower, Application: stopped}, true},
		"a follower by default":       {node.Config{Exec: "server"}, api.Status{Role: api.RoleFollower, Application: stopped, Databases: replicas}, false},
		"a standby by default":        {proxied, api.Status{Role: api.RoleFollower, Application: stopped, Databases: replicas}, true},
		"the primary's job worker":    {worker, api.Status{Role: api.RolePrimary, JobWorker: stopped}, false},
		"a follower's job worker":     {worker, api.Status{Role: api.RoleFollower, JobWorker: stopped, Databases: replicas}, true},
	} {
		t.Run(name, func(t *testing.T) {
			c.cfg.DataDir = serveStatuses(t, c.status)
			if summary, err := s.checkService(t.Context(), c.cfg); (err == nil) != c.wantReady {
				t.Errorf("checkService() = %q, %v, want ready = %t", summary, err, c.wantReady)
			}
		})
	}
}

func TestAwaitWarnsOfDatabasesInTheDataDirectory(t *testing.T) {
	dir := serveStatuses(t, api.Status{Settings: &api.Settings{}, Notices: []api.Finding{
		{Message: "failover is paused"}, {Code: health.CodeInDataDir, Message: "n3 stores queue", Remedy: "add --db"}}})
	s := host{cli: CLI{Printable: strings.TrimSpace}}
	const want = "\nwarning: n3 stores queue; add --db"
	if got := s.statusWarnings(t.Context(), dir, ""); got != want {
		t.Errorf("warnings = %q, want %q", got, want)
	}
}

func TestAwaitWarnsOfMissingFlagsOnceTheyAreCompared(t *testing.T) {
	t.Parallel()
	dir := serveStatuses(t, api.Status{Node: "n3", Settings: &api.Settings{Unreported: []string{"n3"}}},
		api.Status{Node: "n3", Settings: &api.Settings{Missing: []api.MissingFlag{{Setting: "proxy", Node: "n3", Others: []string{"n1"}}}}})
	s := host{cli: CLI{Printable: strings.TrimSpace}}
	const want = "warning: SETTINGS: n3 lacks the --proxy of n1"
	if got := s.statusWarnings(t.Context(), dir, ""); !strings.Contains(got, want) {
		t.Errorf("warnings = %q, want %q", got, want)
	}
}

func TestAwaitWarnsOfProblemsOfTheLocalApplication(t *testing.T) {
	dir := serveStatuses(t, api.Status{Node: "n1", Settings: &api.Settings{}, Problems: []api.Finding{
		{Kind: health.KindApplication, Node: "n1", Transient: true, Message: "app on n1 has locked out a process", Remedy: "restart it"},
		{Kind: health.KindApplication, Node: "n1", Code: api.CodeMissingFlag, Message: "n1 lacks --proxy"},
		{Kind: health.KindApplication, Node: "n2", Message: "the standby n2 has failed"},
		{Kind: health.KindNode, Node: "n1", Message: "n3 is down"}}})
	s := host{cli: CLI{Printable: strings.TrimSpace}}
	const want = "\nwarning: app on n1 has locked out a process; restart it"
	if got := s.statusWarnings(t.Context(), dir, ""); got != want {
		t.Errorf("warnings = %q, want %q", got, want)
	}
}

func TestAwaitWarnsOfConfiguredDatabasesThatAreUnregistered(t *testing.T) {
	h := newTestHost(t)
	cfg := node.Config{SkipDatabases: []string{"skipped"}}
	for _, name := range []string{"app", "orders", "skipped", "deleted"} {
		cfg.Databases = append(cfg.Databases, node.Database{Name: name, Path: h.root + "/" + name + ".db"})
	}
	h.write("/app.db", "", 0o600)
	h.write("/orders.db", "", 0o600)
	h.open().reportUnreplicated(api.Status{Databases: []api.Database{{Name: "app"}}}, cfg)
	expectText(t, &h.output, "lsnode register orders="+h.root+"/orders.db", "becomes the newest backup", "lsnode restore orders -o",
		"database skipped is", "!database app is", "!database deleted is")
}
