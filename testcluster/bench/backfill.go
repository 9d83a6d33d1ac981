package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"sync"
	"time"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster"
)

// backfill compares the CPU time of a backfill to a webhook that excludes a column with that of one that does not.
func (b *bench) backfill(ctx context.Context) error {
	rows := b.orderRows() / 10
	whole := newOrderWebhook("whole", rows, false)
	defer whole.Close()
	masked := newOrderWebhook("masked", rows, true)
	defer masked.Close()
	c, err := b.startWithOrders(ctx, rows, "--changes", testcluster.DatabaseName,
		"--changes-to", whole.sink(), "--changes-to", masked.sink())
	if err != nil {
		return err
	}
	defer c.Close()
	if err := awaitChangeLog(ctx, c.Nodes[0], 2); err != nil {
		return err
	}
	meter := b.newCPUMeter(c)
	cost := func(w *orderWebhook) func() (float64, error) {
		command := invocation{argv: b.clientArgv(c, "backfill", "--sink", w.name, "--table", "orders"), stdout: b.partPath("output")}
		return func() (float64, error) {
			return meter.measure(func() (time.Duration, error) { return w.receive(ctx, command) })
		}
	}
	return b.compareCPU(cpuContender{name: "one without", cost: cost(whole)},
		cpuContender{name: fmt.Sprintf("a backfill of %d rows with exclude-column", rows), cost: cost(masked), most: 1.5})
}

// awaitChangeLog waits until a node records the changes of its database, and the given number of sinks have a position.
func awaitChangeLog(ctx context.Context, n *testcluster.Node, sinks int) error {
	ctx, cancel := context.WithTimeout(ctx, commandLimit)
	defer cancel()
	client := &api.Client{Address: n.HTTP}
	for ; ; time.Sleep(50 * time.Millisecond) {
		status, err := client.Status(ctx)
		if err != nil {
			return fmt.Errorf("wait for the change log: %w", err)
		}
		changes := status.Databases[0].Changes
		if changes == nil || changes.Bookmark == "" {
			continue
		}
		started := 0
		for _, r := range changes.Receivers {
			if r.ID != "" {
				started++
			}
		}
		if started == sinks {
			return nil
		}
	}
}

// orderWebhook receives and checks backfills of the table of orders.
type orderWebhook struct {
	*httptest.Server
	name        string
	rows        int
	excludeNote bool
	results     chan error // receives nil for a complete backfill, or the first mistake in it

	mu       sync.Mutex
	sequence orderSequence
}

func newOrderWebhook(name string, rows int, excludeNote bool) *orderWebhook {
	w := &orderWebhook{name: name, rows: rows, excludeNote: excludeNote, results: make(chan error, 1)}
	w.Server = httptest.NewServer(w)
	return w
}

// sink returns the value of --changes-to for this webhook.
func (w *orderWebhook) sink() string {
	sink := w.name + "=" + w.URL + "#secret=whsec_" + base64.StdEncoding.EncodeToString(make([]byte, 32))
	if w.excludeNote {
		sink += "&exclude-column=orders.note"
	}
	return sink
}

// receive runs the command that starts a backfill, waits for the backfill's end, and returns the command's CPU time.
func (w *orderWebhook) receive(ctx context.Context, command invocation) (time.Duration, error) {
	used, err := command.run(ctx)
	if err != nil {
		return 0, err
	}
	select {
	case err := <-w.results:
		return used, err
	case <-ctx.Done():
		return 0, ctx.Err()
	case <-time.After(commandLimit):
		return 0, fmt.Errorf("wait for the backfill: it is incomplete after %v", commandLimit)
	}
}

// ServeHTTP implements [http.Handler].
func (w *orderWebhook) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	body, err := io.ReadAll(r.Body)
	complete := false
	if err == nil {
		complete, err = w.check(body)
	}
	if complete || err != nil {
		select {
		case w.results <- err:
		default: // an earlier mistake already ends the benchmark
		}
	}
}

// check checks the body of one request, and reports whether it ends a backfill.
func (w *orderWebhook) check(body []byte) (complete bool, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !json.Valid(body) {
		return false, errors.New("check the rows: a request is not valid JSON")
	}
	if w.excludeNote && bytes.Contains(body, []byte(notePhrase)) {
		return false, errors.New("check the rows: a request has the excluded column")
	}
	if err := w.sequence.scan(body); err != nil || !bytes.Contains(body, []byte(`"event":"complete"`)) {
		return false, err
	}
	err = w.sequence.checkCount(w.rows)
	w.sequence = orderSequence{}
	return true, err
}
