package daemon

import (
	"context"
	"database/sql"
	"fmt"
	"io"
	"net/http"
	"net/http/cookiejar"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/catalog"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/internal/core/database/release"
	"github.com/lsnode/lsnode/internal/core/ledger"
	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// serveTenants is an application with a database for each URL path. PUT creates the tenant, PUT and POST add a row,
// and every response is the number of rows.
func serveTenants(dir string) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		path, mode, statement := filepath.Join(dir, r.URL.Path, "app.db"), "rw", "SELECT 1"
		if r.URL.Query().Has("upload") { // signal the start, and commit only after the body has ended
			_ = os.WriteFile(filepath.Join(dir, ".uploading"), nil, 0o644) // the test waits for the file
			_, _ = io.Copy(io.Discard, r.Body)
		}
		if r.URL.Query().Has("prepared") {
			if err := os.Rename(filepath.Join(dir, ".prepared"), filepath.Dir(path)); err != nil {
				http.Error(w, err.Error(), http.StatusInternalServerError)
			}
			fmt.Fprint(w, 0)
			return
		}
		switch r.Method {
		case http.MethodPut:
			_ = os.MkdirAll(filepath.Dir(path), 0o755) // opening the database fails too
			mode, statement = "rwc", "PRAGMA journal_mode=wal; CREATE TABLE t(v); INSERT INTO t VALUES(1)"
		case http.MethodPost:
			statement = "INSERT INTO t VALUES(1)"
		}
		if other := r.URL.Query().Get("also"); other != "" {
			serveTenants(dir)(httptest.NewRecorder(), httptest.NewRequest(r.Method, "/"+other, nil))
		}
		rows := 0
		db, err := sql.Open("sqlite3", "file:"+path+"?_busy_timeout=20000&mode="+mode)
		if err == nil {
			defer db.Close()
			if _, err = db.Exec(statement); err == nil {
				err = db.QueryRow("SELECT count(*) FROM t").Scan(&rows)
			}
		}
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		fmt.Fprint(w, rows)
	}
}

// newTenantTrio starts three voters that serve tenants with --proxy-sync.
func newTenantTrio(t *testing.T) *trio {
	w := &trio{t: t, parent: t, dir: t.TempDir()}
	for i := range 3 {
		name := fmt.Sprint("n", i+1)
		n := &trioNode{path: filepath.Join(w.dir, name+"-tenants"), proxyAddr: freeAddress(t)}
		testenv.Must(t, os.Mkdir(n.path, 0o755))
		app := httptest.NewServer(serveTenants(n.path))
		t.Cleanup(app.Close)
		n.cfg = Config{
			Name: name, DataDir: filepath.Join(w.dir, name), DBDir: n.path, DBDirNested: true, AuditInterval: -1, Embedded: true,
			Token: w.token, Timing: "wan", Proxies: []proxy.Route{{Listen: n.proxyAddr, Target: app.Listener.Addr().String()}},
			ProxyRules: proxy.Rules{Sync: true, Hold: dbtest.Soon, Wait: dbtest.Soon},
		}
		if i == 0 {
			dbtest.CreateTable(t, filepath.Join(n.path, "app.db"))
		} else {
			n.cfg.Peers = []string{w.nodes[0].peer()}
		}
		n.testNode = start(t, n.cfg)
		w.nodes = append(w.nodes, n)
		n.waitFor("the first database", func() bool { return n.state("app").Served() })
		token, err := os.ReadFile(filepath.Join(w.nodes[0].cfg.DataDir, "cluster.token"))
		testenv.Must(t, err)
		w.token = strings.TrimSpace(string(token))
	}
	return w
}

// tenantBrowser sends requests with cookies.
type tenantBrowser struct {
	t *testing.T
	http.Client
}

func newTenantBrowser(t *testing.T) *tenantBrowser {
	jar, err := cookiejar.New(nil)
	testenv.Must(t, err)
	return &tenantBrowser{t, http.Client{Jar: jar, Transport: &http.Transport{DisableKeepAlives: true}}}
}

// want sends a request through n's proxy, and checks the response's status and, for status 200, its body.
func (b *tenantBrowser) want(n *trioNode, method, tenant string, status, rows int) http.Header {
	b.t.Helper()
	req, err := http.NewRequest(method, "http://"+n.proxyAddr+"/"+tenant, nil)
	testenv.Must(b.t, err)
	resp, err := b.Do(req)
	testenv.Must(b.t, err)
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != status || status == http.StatusOK && string(body) != fmt.Sprint(rows) {
		if showsLoss(string(body), rows) {
			b.t.Error(lostWriteMessage)
		}
		b.t.Fatalf("%s %s on %s: %s %q, %v; want status %d and %d rows", method, tenant, n.cfg.Name, resp.Status, body, err, status, rows)
	}
	return resp.Header
}

// showsLoss reports whether the application found fewer rows than expected, or not even their table or database.
func showsLoss(body string, rows int) bool {
	if found, err := strconv.Atoi(body); err == nil {
		return found < rows
	}
	return strings.Contains(body, "no such table") || strings.Contains(body, "unable to open database")
}

// wantOnMajority fails unless a follower's log already ends where the primary's does.
func (w *trio) wantOnMajority(primary *trioNode, db string) {
	w.t.Helper()
	last := primary.node.Load().shared.TXLog.Last(db)
	if last.IsZero() || !slices.ContainsFunc(w.others(primary), func(n *trioNode) bool { return n.node.Load().shared.TXLog.Durable(db) == last }) {
		w.t.Fatalf("%s: no follower has position %s of %s on disk", lostWriteMessage, last, db)
	}
}

func TestProxyWithTenants(t *testing.T) {
	testenv.Extended(t, "starts three nodes")
	t.Parallel()
	repeatIfMachineStalls(t, func() {
		w := newTenantTrio(t)
		w.subtest("signups are durable and readable everywhere", tenantSignups)
		w.subtest("a signup outlasts a host that hangs", signupWithHungHost)
		w.subtest("one request syncs several tenants", severalTenantsInOneRequest)
		w.subtest("a quiet tenant is not visited", quietTenants)
		w.subtest("a tenant in mid-commit stays nominated", committingTenant)
		w.subtest("trouble affects only its tenant", troubledTenants)
		w.subtest("an import fails no other write", tenantImports)
		w.subtest("a failed signup frees its name", failedSignups)
		w.subtest("bookmarks survive a switchover", tenantBookmarks)
		w.subtest("a switchover waits for a slow write", slowWriteInSwitchover)
	})
}

func tenantSignups(t *testing.T, w *trio) {
	primary, b := w.primary(), newTenantBrowser(t)
	followers := w.others(primary)
	for i := range 4 {
		tenant := fmt.Sprint("tenant", i)
		header := b.want(followers[i%2], http.MethodPut, tenant, http.StatusOK, 1)
		w.wantOnMajority(primary, tenant+"--app")
		if text := fmt.Sprint(header); strings.Contains(text, "tenant") {
			t.Errorf("the header names a tenant: %s", text)
		}
		for rows := 1; rows < 4; rows++ {
			b.want(followers[rows%2], http.MethodGet, tenant, http.StatusOK, rows)
			b.want(followers[0], http.MethodPost, tenant, http.StatusOK, rows+1)
			w.wantOnMajority(primary, tenant+"--app")
		}
	}
	testenv.Must(t, os.Mkdir(filepath.Join(primary.path, ".prepared"), 0o755))
	dbtest.CreateTable(t, filepath.Join(primary.path, ".prepared", "app.db"))
	catalog.NextFileTick()
	b.want(primary, http.MethodPut, "moved?prepared", http.StatusOK, 0)
	w.wantOnMajority(primary, "moved--app")

	b.want(primary, http.MethodPut, "deleted", http.StatusOK, 1)
	_, err := w.client(primary).Delete(t.Context(), "deleted--app", dbtest.Soon)
	testenv.Must(t, err)
	b.want(primary, http.MethodPut, "deleted", http.StatusOK, 1)
	w.wantOnMajority(primary, "deleted--app")
	b.want(followers[0], http.MethodGet, "deleted", http.StatusOK, 1)
}

// An earlier sync of a tenant must not count for its next commit.
func severalTenantsInOneRequest(t *testing.T, w *trio) {
	primary, b := w.primary(), newTenantBrowser(t)
	for rows, method := 1, http.MethodPut; rows < 6; rows, method = rows+1, http.MethodPost {
		b.want(primary, method, "payer?also=payee", http.StatusOK, rows)
		w.wantOnMajority(primary, "payer--app")
		w.wantOnMajority(primary, "payee--app")
	}
}

func signupWithHungHost(t *testing.T, w *trio) {
	primary := w.primary()
	var asked atomic.Bool
	w.others(primary)[0].node.Load().cluster.Server.Handle("node.initial.report", func(ctx context.Context, _ string, _ []byte) (any, error) {
		if !asked.Swap(true) {
			<-ctx.Done()
		}
		return struct{}{}, nil
	})
	newTenantBrowser(t).want(primary, http.MethodPut, "patient", http.StatusOK, 1)
	w.wantOnMajority(primary, "patient--app")
	if !asked.Load() {
		t.Error("the adoption did not query the host")
	}
}

func slowWriteInSwitchover(t *testing.T, w *trio) {
	old, b := w.primary(), newTenantBrowser(t)
	b.want(old, http.MethodPut, "slow", http.StatusOK, 1)
	body, upload := io.Pipe()
	defer upload.Close()
	status, switched := make(chan string, 1), make(chan error, 1)
	go func() {
		resp, err := b.Post("http://"+old.proxyAddr+"/slow?upload", "text/plain", body)
		if err != nil {
			status <- err.Error()
			return
		}
		defer resp.Body.Close()
		status <- resp.Status
	}()
	old.waitFor("the upload", func() bool {
		_, err := os.Stat(filepath.Join(old.path, ".uploading"))
		return err == nil
	})
	w.plannedElections++
	term, client := old.node.Load().roles.Session(), w.client(old)
	go func() {
		_, err := client.Switchover(t.Context(), "", dbtest.Soon)
		switched <- err
	}()
	old.waitFor("the switchover to start", term.Phase.Leaving)
	time.Sleep(3 * time.Second) // the write's duration, which exceeds the shortest wait of a switchover
	testenv.Must(t, upload.Close())
	if got := <-status; got != "200 OK" {
		t.Errorf("the slow write got %s", got)
	}
	testenv.Must(t, <-switched)
	b.want(w.primary(old), http.MethodGet, "slow", http.StatusOK, 2)
}

func quietTenants(t *testing.T, w *trio) {
	primary, b := w.primary(), newTenantBrowser(t)
	b.want(primary, http.MethodPut, "quiet", http.StatusOK, 1)
	for rows := 1; rows < 4; rows++ {
		primary.waitFor("no nominees", func() bool {
			b.want(primary, http.MethodGet, "quiet", http.StatusOK, rows)
			return len(primary.node.Load().shared.Nominees.Names()) == 0
		})
		b.want(primary, http.MethodPost, "quiet", http.StatusOK, rows+1)
		w.wantOnMajority(primary, "quiet--app")
	}
}

// A commit raises its file event before it becomes visible. If another request's sync withdrew the nomination in between,
// the sync of the commit's own request would overlook the database.
func committingTenant(t *testing.T, w *trio) {
	primary, b := w.primary(), newTenantBrowser(t)
	b.want(primary, http.MethodPut, "committing", http.StatusOK, 1)
	db, err := sql.Open("sqlite3", "file:"+filepath.Join(primary.path, "committing", "app.db")+"?_busy_timeout=20000&_txlock=immediate")
	testenv.Must(t, err)
	defer db.Close()
	tx, err := db.Begin()
	testenv.Must(t, err)
	defer tx.Rollback()
	nominees := &primary.node.Load().shared.Nominees
	nominees.Add("committing--app") // as that event does
	b.want(primary, http.MethodPut, "bystander", http.StatusOK, 1)
	if nominees.Ticket("committing--app") == 0 {
		t.Error("a sync withdrew the nomination of a database whose write lock is held")
	}
}

func troubledTenants(t *testing.T, w *trio) {
	primary, b := w.primary(), newTenantBrowser(t)
	b.want(primary, http.MethodPut, "healthy", http.StatusOK, 1)
	b.want(primary, http.MethodPut, strings.Repeat("x", 70), http.StatusBadGateway, 0)
	b.want(primary, http.MethodPost, "healthy", http.StatusOK, 2)

	testenv.Must(t, os.WriteFile(filepath.Join(primary.path, "corrupt.db"), []byte(strings.Repeat("garbage ", 1000)), 0o644))
	testenv.Must(t, os.WriteFile(filepath.Join(primary.path, "empty.db"), nil, 0o644))
	primary.waitFor("a refusal", func() bool { return primary.state("corrupt") == api.StateRefused })
	header := b.want(primary, http.MethodPost, "healthy", http.StatusOK, 3)
	if got := header.Get(proxy.HeaderBookmark); got != "*" {
		t.Errorf("the bookmark is %s, although the application may have read a commit that has no position", got)
	}

	b.want(primary, http.MethodPut, "original", http.StatusOK, 1)
	alias := filepath.Join(primary.path, "alias.db")
	testenv.Must(t, os.Link(filepath.Join(primary.path, "original", "app.db"), alias))
	primary.waitFor("the refusal of a file's second name", func() bool {
		return strings.Contains(primary.database("alias").Error, "file of database original--app")
	})
	testenv.Must(t, os.Remove(alias))

	b.want(primary, http.MethodPut, "leaving", http.StatusOK, 1)
	unregistered := make(chan error, 1)
	go func() { unregistered <- w.client(primary).Unregister(t.Context(), "leaving--app", dbtest.Soon) }()
	rows := 4
	for ; len(unregistered) == 0 || primary.node.Load().databases.Known("leaving--app") != nil; rows++ {
		b.want(primary, http.MethodPost, "healthy", http.StatusOK, rows)
		if rows == 10_000 {
			t.Fatal("the database is still replicated")
		}
	}
	testenv.Must(t, <-unregistered)
	b.want(primary, http.MethodPost, "healthy", http.StatusOK, rows)

	// A released database is exempt, although no other host gets the commit.
	testenv.Must(t, release.Release(t.Context(), filepath.Join(primary.path, "leaving", "app.db")))
	b.want(primary, http.MethodPost, "leaving", http.StatusOK, 2)
}

func tenantBookmarks(t *testing.T, w *trio) {
	old, b := w.primary(), newTenantBrowser(t)
	b.want(old, http.MethodPut, "moving", http.StatusOK, 1)
	w.plannedElections++
	_, err := w.client(old).Switchover(t.Context(), "", dbtest.Soon)
	testenv.Must(t, err)
	primary := w.primary(old)
	for _, n := range w.others(primary) {
		n.waitFor("a read on the follower", func() bool {
			return b.want(n, http.MethodGet, "moving", http.StatusOK, 1).Get("Lsnode-Node") == n.cfg.Name
		})
	}
	// A follower resolves another follower's mark, accepts a released bookmark, and passes on one that it can never reach.
	epoch := primary.node.Load().roles.Session().Epoch
	encode := func(m ledger.Mark) string {
		name, pos := m.Encode()
		return name + "=" + pos.Bookmark()
	}
	for bookmark, server := range map[string]*trioNode{
		encode(ledger.Mark{Epoch: epoch, Number: 1, Ahead: true, Issuer: 1}): old,
		"moving--app=" + primary.database("moving--app").Bookmark:            old,
		encode(ledger.Mark{Epoch: epoch, Number: 1 << 40}):                   primary,
		encode(ledger.Mark{Epoch: epoch + 100, Number: 1}):                   primary,
	} {
		old.waitFor(bookmark+" to be served by "+server.cfg.Name, func() bool {
			req, err := http.NewRequest(http.MethodGet, "http://"+old.proxyAddr+"/moving", nil)
			testenv.Must(t, err)
			req.Header.Set(proxy.HeaderBookmark, bookmark)
			resp, err := newTenantBrowser(t).Do(req)
			testenv.Must(t, err)
			defer resp.Body.Close()
			return resp.Header.Get("Lsnode-Node") == server.cfg.Name
		})
	}
}

func tenantImports(t *testing.T, w *trio) {
	primary, b := w.primary(), newTenantBrowser(t)
	b.want(primary, http.MethodPut, "neighbor", http.StatusOK, 1)
	const spill = "INSERT INTO t VALUES(randomblob(100000));"
	for i, begin := range []string{"BEGIN; CREATE TABLE t(v);", "PRAGMA journal_mode=wal; BEGIN; CREATE TABLE t(v);",
		"PRAGMA locking_mode=exclusive; CREATE TABLE t(v); BEGIN;"} {
		name := fmt.Sprint("import", i)
		app := dbtest.NewApplication(t, filepath.Join(primary.path, name+".db"))
		app.Run("PRAGMA busy_timeout=20000; PRAGMA cache_size=1;" + begin + spill)
		primary.waitFor("the discovery", func() bool { return primary.node.Load().databases.Known(name) != nil })
		marker := filepath.Join(primary.path, ".uploading")
		body, upload := io.Pipe()
		status := make(chan string, 1)
		go func() {
			resp, err := b.Post("http://"+primary.proxyAddr+"/neighbor?upload", "text/plain", body)
			if err != nil {
				status <- err.Error()
				return
			}
			defer resp.Body.Close()
			status <- resp.Status
		}()
		primary.waitFor("the request", func() bool { return os.Remove(marker) == nil })
		app.Run(spill)
		testenv.Must(t, upload.Close())
		if got := <-status; got != "200 OK" {
			t.Errorf("during %q, another tenant's write got %s", begin, got)
		}
		app.Run("COMMIT;")
		app.Quit()
		for _, n := range w.nodes {
			n.waitFor(name, func() bool { return n.state(name).Served() })
		}
	}
}

func failedSignups(t *testing.T, w *trio) {
	primary, b := w.primary(), newTenantBrowser(t)
	n := primary.node.Load()
	term, path := n.roles.Session(), filepath.Join(primary.path, "failed", "app.db")
	testenv.Must(t, os.Mkdir(filepath.Dir(path), 0o755))
	testenv.Must(t, os.WriteFile(path, nil, 0o644))
	primary.waitFor("the empty file", func() bool { return primary.state("failed--app") == api.StateUnmade })
	testenv.Must(t, os.Remove(path))
	primary.waitFor("the empty file to be forgotten", func() bool { return n.databases.Known("failed--app") == nil })

	var held []func() // keeps the followers from copying
	for _, f := range w.others(primary) {
		limiter := f.node.Load().shared.FetchLimiter
		for range cap(limiter) {
			done, err := limiter.Acquire(t.Context())
			testenv.Must(t, err)
			held = append(held, done)
		}
	}
	// The second file replaces the first, as when a signup is repeated immediately.
	deletions := n.cluster.State().Deletions
	for i := range uint64(2) {
		dbtest.CreateTable(t, path+".new")
		testenv.Must(t, os.Rename(path+".new", path))
		primary.waitFor("the adoption", func() bool {
			return n.cluster.State().Deletions == deletions+i && n.cluster.State().IsRegistered("failed--app") &&
				primary.state("failed--app") == api.StatePrimary
		})
	}
	testenv.Must(t, os.RemoveAll(filepath.Dir(path)))
	primary.waitFor("the deletion", func() bool {
		return n.cluster.State().Deletions == deletions+2 && len(n.databases.PendingDeletions()) == 0
	})
	// An adoption that is interrupted before the registration leaves only a log.
	base, _ := n.shared.TXLog.LastHeader("app")
	base.Database, base.Kind, base.Pre = "interrupted", walstream.KindBase, walstream.Position{}
	testenv.Must(t, n.shared.TXLog.Base(&base))
	testenv.Must(t, os.WriteFile(filepath.Join(primary.path, "wake.db"), nil, 0o644))
	primary.waitFor("the removal of the log", func() bool { return n.shared.TXLog.Last("interrupted").IsZero() })
	for _, done := range held {
		done()
	}
	b.want(primary, http.MethodPut, "failed", http.StatusOK, 1)
	w.wantOnMajority(primary, "failed--app")
	if n.roles.Session() != term {
		t.Error("the term has ended")
	}
}
