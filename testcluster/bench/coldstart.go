package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

const (
	coldSize    = 50 * mega
	coldLatency = 30 * time.Millisecond
	// earlyStart is the start with which the last one is compared. Occasional snapshots make the times a sawtooth, so the
	// coldWindow starts up to each of the two are measured. The others run without latency.
	earlyStart = 20
	coldWindow = 12
)

// container is a host without a volume that backs up a database.
type container struct {
	name  string
	db    string
	state string // the directory that is lost with the database
	// start returns when an application may write. Unless this is the first start, it restores the database.
	start func(first bool) (stop func() error, err error)
}

// coldStart measures how long a container without a volume takes to accept writes after a clean stop.
func (b *bench) coldStart(ctx context.Context) error {
	endpoint, stop, err := b.s3(ctx)
	if err != nil {
		return err
	}
	defer stop()
	proxy, err := s3server.StartProxy(endpoint, 1, nil)
	if err != nil {
		return err
	}
	defer proxy.Close()
	c, err := b.cluster("cluster", testcluster.Options{Size: 1, Args: []string{"--archive", s3server.URL(proxy.Endpoint(), "lsnode")}})
	if err != nil {
		return err
	}
	defer c.Close()
	n := c.Nodes[0]
	n.Env = append([]string{"LSNODE_TOKEN=" + config.NewToken()}, awsEnv...)
	own, err := b.restartOften(proxy, b.Starts, container{name: "lsnode", db: firstDB(c), state: n.DataDir,
		start: func(bool) (func() error, error) {
			return func() error { return n.Terminate(time.Minute) }, b.startFirst(ctx, c)
		}})
	if err != nil {
		return err
	}
	litestream, err := b.litestreamContainer(ctx, litestreamURL(proxy.Endpoint()))
	if err != nil {
		return err
	}
	early := min(earlyStart, b.Starts)
	other, err := b.restartOften(proxy, b.Rounds, litestream) // its first starts, with the least history
	if err != nil {
		return err
	}
	compare := func(name string, base []float64, limit float64) {
		bases := slices.Repeat([]float64{median(base)}, coldWindow)
		b.add(ratioFigure(fmt.Sprintf("cold starts up to %d ÷ %s", b.Starts, name), window(own, b.Starts), bases, atMost("ratio", limit)))
	}
	compare(fmt.Sprint("those up to ", early), window(own, early), 1.2)
	compare("litestream's", window(other, b.Rounds), 1)
	return nil
}

// window returns the values of the measured starts up to the given one.
func window(all []float64, last int) []float64 { return all[max(0, last-coldWindow):last] }

// restartOften backs up a new database, and then replaces the container the given number of times, with one commit in
// each. It returns the seconds that each start took.
func (b *bench) restartOften(proxy *s3server.Proxy, starts int, c container) (seconds []float64, err error) {
	if err := b.fill(c.db, coldSize); err != nil {
		return nil, err
	}
	var requests []float64
	for i := 0; i <= starts; i++ {
		if i > 0 && (i > starts-coldWindow || i <= earlyStart && i > earlyStart-coldWindow) {
			proxy.Set(s3server.Faults{Delay: coldLatency})
		}
		proxy.Reset()
		begun := time.Now()
		stop, err := c.start(i == 0)
		if err != nil {
			return nil, err
		}
		took, count := time.Since(begun).Seconds(), 0.0
		for _, method := range proxy.Counts() {
			count += float64(method.Requests)
		}
		proxy.Set(s3server.Faults{})
		err = countStart(c.db, i)
		if err = errors.Join(err, stop()); err != nil {
			return nil, fmt.Errorf("start %d of %s: %w", i, c.name, err)
		}
		if err := errors.Join(removeDatabase(c.db), os.RemoveAll(c.state)); err != nil {
			return nil, err
		}
		if i == 0 {
			continue
		}
		logf("cold-start: %s, start %d: %.2f s, %.0f requests", c.name, i, took, count)
		seconds = append(seconds, took)
		requests = append(requests, count)
		if i == earlyStart || i == starts {
			b.add(medianFigure(fmt.Sprintf("cold starts up to %d, %s", i, c.name), "s", window(seconds, i)))
			b.add(medianFigure(fmt.Sprintf("requests of cold starts up to %d, %s", i, c.name), "", window(requests, i)))
		}
	}
	return seconds, nil
}

// countStart commits the number of starts to a database, and fails if the previous container's commit is missing.
func countStart(db string, earlier int) error {
	conn, err := app.Open(db, app.Settings{Busy: 5 * time.Second})
	if err != nil {
		return err
	}
	defer conn.Close()
	var found int64
	if err := conn.Row("PRAGMA user_version", &found); err != nil {
		return err
	}
	if found != int64(earlier) {
		return fmt.Errorf("the database records %d starts, want %d", found, earlier)
	}
	return conn.Exec(fmt.Sprintf("PRAGMA user_version = %d", earlier+1))
}

// countedStarts returns the number that countStart has committed.
func countedStarts(db string) (int64, error) { return queryNumber(db, "PRAGMA user_version") }

// litestreamContainer returns a container that runs "litestream restore" and then "litestream replicate". It counts as
// started when replicate would run the application, which is before its first upload.
func (b *bench) litestreamContainer(ctx context.Context, url string) (container, error) {
	program, err := b.litestream(ctx)
	if err != nil {
		return container{}, err
	}
	db, err := b.plain("litestream")
	state := filepath.Join(filepath.Dir(db), "."+filepath.Base(db)+"-litestream")
	return container{name: "litestream", db: db, state: state, start: func(first bool) (func() error, error) {
		if !first {
			if _, _, err := b.restoreWith(ctx, []string{program, "restore", "-o", db, url}); err != nil {
				return nil, err
			}
		}
		s, err := b.serve("litestream", awsEnv, program, "replicate", db, url)
		if err != nil {
			return nil, err
		}
		started := func() bool { return strings.Contains(read(s.log), "replicating to") }
		if err := s.until(ctx, "Litestream's start", started); err != nil {
			s.stop()
			return nil, err
		}
		return func() error {
			defer s.stop()
			if err := b.awaitLitestream(ctx, url, db, countedStarts); err != nil {
				return err
			}
			if err := s.cmd.Process.Signal(syscall.SIGTERM); err != nil {
				return err
			}
			return s.cmd.Wait()
		}, nil
	}}, err
}
