package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/health"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream/apply"
)

func newSteadyFumble(t *testing.T) *fumble { return newFumble(t, rand.New(rand.NewPCG(1, 0))) }

// singleServer returns a server that has archived a few commits of app, and whose application has stopped writing.
func singleServer(t *testing.T) (*life, *lifeHost, *lifeDatabase) {
	l := newLife(t, time.Millisecond)
	l.useArchive(false)
	h := l.addHost(Config{})
	l.repair()
	l.audit()
	return l, h, l.databases[0]
}

func TestSingleServerRestoresMissingFile(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"archived", "newer commits in the log", "empty file"} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			l, h, app := singleServer(t)
			if name == "newer commits in the log" {
				l.archive.Inject(store.Fault{Kind: store.KindPut, Err: errors.New("outage")})
				l.readOnly = false
				l.pass(3 * time.Second)
				l.readOnly = true
			}
			want := app.last()
			for range 2 {
				h.terminate()
				l.loseFiles(h, app)
				if name == "empty file" {
					testenv.Must(t, os.WriteFile(h.path("app"), nil, 0o644))
				}
				h.start()
				l.await("the restored file", func() bool { return app.seen[h] == want })
			}
			l.archive.Inject()
			l.readOnly = false
			l.repair()
			l.audit()
			if l.awaitProblems(); !app.last().includes(want) {
				t.Error("the restored database lacks commits")
			}
		})
	}
}

// An application that fails on a tenant's placeholder would stop the node before the restore ends, at every start.
// A migration would skip the tenant.
func TestApplicationAndMigrationsWaitForTenantRestore(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h, _ := singleServer(t)
		tenant := l.createDatabase(h, "tenant")
		l.await("the tenant is adopted", tenant.live)
		l.audit()
		h.terminate()
		l.loseFiles(h, tenant)
		l.archive.Inject(store.Fault{Kind: store.KindGet, Delay: time.Second})
		h.start()
		l.await("the primary", func() bool { return h.node() != nil && h.node().roles.Opened() })
		migrates := func() bool { _, _, ok := onceHost{h.node()}.Term(); return ok }
		if !h.node().databases.AwaitsRestore() || migrates() {
			t.Error("the application or a migration may start during the restore")
		}
		if step := h.firstStep(t.Context()); step.Kind != api.CommandRefuse || !step.NoOtherHost {
			t.Errorf("during the restore, a command gets %+v, want a refusal that also fails --skip", step)
		}
		l.await("the restored file", func() bool { return tenant.seen[h] == tenant.last() && migrates() })
		if step := h.firstStep(t.Context()); step.Kind != api.CommandRun {
			t.Errorf("after the restore, a command gets %+v", step)
		}
		l.archive.Inject()
	})
}

func TestFailedRestoreDelaysApplicationExceptForTenant(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h, app := singleServer(t)
		tenant := l.createDatabase(h, "tenant")
		l.await("the tenant is adopted", tenant.live)
		l.audit()
		for _, d := range []*lifeDatabase{tenant, app} {
			h.terminate()
			l.loseFiles(h, d)
			l.archive.Inject(store.Fault{Err: errors.New("outage")})
			h.start()
			l.await("the advice", func() bool {
				return h.node() != nil && slices.ContainsFunc(h.node().Status(t.Context()).Databases, func(db api.Database) bool {
					return strings.Contains(db.Error, "lsnode restore "+d.name)
				})
			})
			if waits := h.node().databases.AwaitsRestore(); waits != (d == app) || !apply.IsPlaceholder(h.path(d.name)) {
				t.Errorf("without %s, the application waits: %v; or the path is not reserved", d.name, waits)
			}
			h.terminate()
			if h.awaitExit(); apply.IsPlaceholder(h.path(d.name)) {
				t.Error("the placeholder outlasts the attempts to restore")
			}
			h.start()
			l.pass(3 * time.Second)
			l.archive.Inject()
			l.await("the restored file", func() bool { return h.node() != nil && d.seen[h] == d.last() && !h.node().databases.AwaitsRestore() })
		}
	})
}

// A file that the operator supplies is used even if the store is unreachable. It is a problem for a day, across restarts,
// and the rollback that the problem names works although the last commits were not archived yet.
func TestReplacedFileIsAProblemUntilRollback(t *testing.T) {
	virtualtest.Run(t, func(t *testing.T) {
		l, h, app := singleServer(t)
		l.archive.Inject(store.Fault{Err: errors.New("outage")})
		l.readOnly = false
		l.pass(time.Second)
		l.databases = nil
		l.pass(time.Second)
		last := h.node().shared.TXLog.Last("app").TXID
		h.terminate()
		l.loseFiles(h, app)
		l.createDatabase(h, "app")
		l.databases = nil
		warning := func(after time.Duration) string {
			if n := h.node(); n != nil && n.databases.Known("app") != nil {
				return n.databases.Known("app").Progress.Status("app", "", time.Now().Add(after)).Warning
			}
			return ""
		}
		for range 2 {
			h.start()
			l.await("the warning", func() bool { return warning(23*time.Hour) != "" })
			h.terminate()
		}
		l.archive.Inject()
		h.start()
		l.await("a primary", func() bool { return l.primary != nil })
		if l.awaitProblems(health.KindDatabase); warning(24*time.Hour) != "" {
			t.Error("the warning outlasts a day")
		}
		if found := l.problems(h)[0].Message; !strings.Contains(found, fmt.Sprintf("lsnode rollback app --txid %d", uint64(last))) {
			t.Errorf("problem: %s", found)
		}
		h.terminate()
		l.loseFiles(h, app)
		l.createDatabase(h, "app")
		db := l.connect(h.path("app"), "rw")
		_, err := db.Exec("CREATE TABLE second(x)")
		testenv.Must(t, errors.Join(err, db.Close()))
		l.databases = nil
		h.start()
		l.await("the advice for both replacements", func() bool { return strings.Contains(warning(0), fmt.Sprint("and --txid ", uint64(last))) })
		l.await("the rollback", l.background(func(ctx context.Context) { _, err = h.node().Rollback(ctx, "app", api.Point{TXID: last}, false) }))
		if testenv.Must(t, err); l.readIntact(app, h.path("app")) != app.last() {
			t.Error("the rollback has restored another state")
		}
		h.terminate()
		h.start()
		l.await("a primary", func() bool { return l.primary != nil })
		l.awaitProblems()
	})
}

// copyInto copies an archive's objects under a prefix of another one, and deletes nothing.
func copyInto(t *testing.T, from, to *fumbleArchive, prefix string) {
	for _, key := range from.Keys() {
		r, o, err := from.Get(t.Context(), key, 0, -1)
		testenv.Must(t, err)
		content, err := io.ReadAll(r)
		testenv.Must(t, errors.Join(err, to.Delete(t.Context(), prefix+key), to.Put(t.Context(), prefix+key, store.Bytes(content), o.Meta)))
	}
}

func TestSecondRehearsalInTheSamePlaceIsReported(t *testing.T) {
	t.Parallel()
	for prefix, want := range map[string]string{"": "mixes two histories", "lsnode/": "contains another copy of itself"} {
		virtualtest.RunSub(t, want, func(t *testing.T) {
			f := newSteadyFumble(t)
			production, first, second, original, backup := f.servers[0], f.servers[1], f.servers[2], f.archives[0], f.archives[1]
			f.run(production, original, false)
			f.halt(production)
			f.copyArchive(original, backup)
			if !f.run(first, backup, false) || strings.Contains(first.logText(), want) {
				t.Fatal("the first rehearsal has failed")
			}
			f.halt(first)
			copyInto(t, original, backup, prefix)
			f.start(second, backup, false)
			p := second.process
			second.life.await("a primary or an exit", func() bool { return second.process == nil || second.life.primary != nil })
			if refused := p.err != nil && strings.Contains(p.err.Error(), want); refused == strings.Contains(second.logText(), "level=WARN msg=\"the archive "+want) {
				t.Errorf("the second rehearsal is not reported: %v", p.err)
			}
			if _, err := restore.Find(t.Context(), backup, "app", restore.Target{}); err != nil {
				t.Error(err)
			}
		})
	}
}

// firstStep returns the node's response to a command of "lsnode on-primary".
func (h *lifeHost) firstStep(ctx context.Context) (first api.CommandStep) {
	_ = h.node().app.Commands.Serve(ctx, api.CommandRequest{Program: "task"}, func(step api.CommandStep) error {
		first = step
		return io.EOF // ends the request
	})
	return first
}
