package main

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/mattn/go-sqlite3"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/node/sqldriver"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/consistency/model"
)

// driverApplication performs writes through package sqldriver, as docs/go.md describes.
type driverApplication struct {
	host   string
	db     *sql.DB
	syncer *api.Syncer
	gates  sync.Map // a channel for each stalled write, by its ID
}

// requestKey is the context key of a write's HTTP request.
type requestKey struct{}

// handleDriver adds the routes of a driverApplication. nodeAddress is that of the local node's HTTP API.
//
//	/driver            writes
//	/driver/stall/ID   stalls between the commit and its sync, like a suspended process
//	/driver/plain/ID   also stalls, and then syncs without the driver's context
//	/resume/ID         ends the stall
func handleDriver(mux *http.ServeMux, host, path, nodeAddress string) (err error) {
	client := &api.Client{Address: nodeAddress}
	a := &driverApplication{host: host, syncer: client.Syncer(testcluster.DatabaseName, 10*time.Second)}
	sql.Register("wrapped", sqldriver.Wrap(&sqlite3.SQLiteDriver{}, a.sync))
	a.db, err = sql.Open("wrapped", "file:"+path+"?mode=rw&_busy_timeout=5000")
	mux.Handle("/driver", a)
	mux.Handle("/driver/{mode}/{id}", a)
	mux.HandleFunc("/resume/{id}", func(_ http.ResponseWriter, r *http.Request) { close(a.gate(r)) })
	return err
}

func (a *driverApplication) gate(r *http.Request) chan struct{} {
	gate, _ := a.gates.LoadOrStore(r.PathValue("id"), make(chan struct{}))
	return gate.(chan struct{})
}

func (a *driverApplication) sync(ctx context.Context) error {
	r := ctx.Value(requestKey{}).(*http.Request)
	if r.PathValue("id") != "" {
		<-a.gate(r)
	}
	if r.PathValue("mode") == "plain" {
		ctx = context.Background()
	}
	_, err := a.syncer.Sync(ctx)
	return err
}

func (a *driverApplication) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	text, args := statement(requestedOp(r), a.host)
	ctx := context.WithValue(context.Background(), requestKey{}, r)
	var result string
	if err := a.db.QueryRowContext(ctx, text, args...).Scan(&result); err != nil && !errors.Is(err, sql.ErrNoRows) {
		code := http.StatusInternalServerError
		if cause, _ := errors.AsType[sqlite3.Error](err); cause.Code == sqlite3.ErrReadonly {
			code = http.StatusServiceUnavailable // nothing was written
		}
		http.Error(w, err.Error(), code)
		return
	}
	fmt.Fprint(w, result)
}

// driver has the application on the node's host run the operation through the wrapped driver.
func (c *client) driver(ctx context.Context, n *testcluster.Node, o *model.Op) {
	c.visit(ctx, n, o, applicationAddress+"/driver")
}

// stallAcrossFailover commits on an isolated primary, which loses those commits. Two of them request their syncs when that
// node is primary again, and the third after it has then handed over.
func (s *stage) stallAcrossFailover(ctx context.Context) error {
	if err := s.dropPrimarysPackets(); err != nil {
		return err
	}
	inNextTerm := s.stalledWrite(ctx, driverAppend, 1, "stall")
	control := s.stalledWrite(ctx, driverNoContext, 2, "plain")
	afterSwitchover := s.stalledWrite(ctx, driverAppend, 3, "stall")
	_, err := s.WaitPrimary(ctx, s.primary)
	err = errors.Join(err, s.Network.Heal())
	s.switchOver(ctx, s.primary)
	inNextTerm()
	control()
	s.switchOver(ctx, s.followers[0])
	afterSwitchover()
	return err
}

// stalledWrite starts a write on the first primary. finish lets the write request its sync, and waits for the result.
func (s *stage) stalledWrite(ctx context.Context, w *workload, id int, mode string) (finish func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.newClient(w, id, scriptTimeout).do(ctx, s.primary, model.Append, func(c *client, ctx context.Context, n *testcluster.Node, o *model.Op) {
			c.visit(ctx, n, o, fmt.Sprintf("%s/driver/%s/%d", applicationAddress, mode, id))
		})
	}()
	return func() {
		// If this request fails, the script times out.
		_, _ = s.newClient(w, id, patient).send(ctx, s.primary, http.MethodPost, fmt.Sprint(applicationAddress, "/resume/", id), nil, nil)
		<-done
	}
}

// switchOver retries a switchover until the node is primary, or ctx is done.
func (s *stage) switchOver(ctx context.Context, to *testcluster.Node) {
	for c := s.newClient(&workload{}, 0, patient); ctx.Err() == nil && !c.isPrimary(ctx, to); sleep(ctx, firstRetry) {
		_, _ = to.Run(ctx, "switchover", "--to", to.Name)
	}
}
