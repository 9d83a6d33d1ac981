package main

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/testcluster"
)

const (
	handlerTime = 50 * time.Millisecond // how long a request occupies one of the application's workers
	utilization = 0.7                   // the share of the time for which those workers are busy
	writeEvery  = 5                     // every fifth request is a POST
)

// busyServer is an application server with a handler that takes handlerTime.
type busyServer struct {
	name    string
	workers int
	file    string
	source  string // of file; its format argument is handlerTime in seconds
	argv    func(dir, address string) []string
}

var busyServers = []busyServer{
	{
		name: "Puma", workers: 3, file: "app.ru",
		source: `run lambda { |env| sleep %g; [200, {"content-length" => "2"}, ["ok"]] }`,
		argv: func(dir, address string) []string {
			return []string{"puma", "--environment", "production", "--threads", "3:3", "--bind", "tcp://" + address, dir + "app.ru"}
		},
	},
	{
		name: "gunicorn", workers: 3, file: "app.py",
		source: `import time
def application(env, respond):
    time.sleep(%g)
    respond("200 OK", [("Content-Length", "2")])
    return [b"ok"]`,
		argv: func(dir, address string) []string {
			return []string{"gunicorn", "--workers", "3", "--bind", address, "--chdir", dir, "app"}
		},
	},
	{
		// The handler blocks the event loop, as a synchronous SQLite driver does.
		name: "Node.js", workers: 1, file: "app.cjs",
		source: `const [host, port] = process.argv[2].split(":");
require("http").createServer((request, response) => {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, %g * 1000);
  response.end("ok");
}).listen(port, host);`,
		argv: func(dir, address string) []string { return []string{"node", dir + "app.cjs", address} },
	},
}

// proxyLatency compares the latency of busy applications behind the primary's proxy and behind plain nginx. A proxy's
// use of connections decides how the server schedules its workers, which the rates of a trivial page do not show.
func (b *bench) proxyLatency(ctx context.Context) error {
	for _, tool := range []string{"nginx", "puma", "gunicorn", "node"} {
		if _, err := exec.LookPath(tool); err != nil {
			return &skipError{tool + " is not installed"}
		}
	}
	addresses, err := freeAddresses(3)
	if err != nil {
		return err
	}
	application, proxy, nginx := addresses[0], addresses[1], addresses[2]
	c, err := b.startCluster(ctx, "cluster", testcluster.Options{Size: 1, Args: []string{"--proxy", proxy + "=" + application}})
	if err != nil {
		return err
	}
	defer c.Close()
	config := fmt.Appendf(nil, nginxConfig, b.partPath(""), nginx, "proxy_pass http://"+application)
	if err := os.WriteFile(b.partPath("nginx.conf"), config, 0o644); err != nil {
		return err
	}
	front, err := b.serve("nginx", nil, "nginx", "-e", "stderr", "-c", b.partPath("nginx.conf"))
	if err != nil {
		return err
	}
	defer front.stop()
	for _, s := range busyServers {
		if err := b.serverLatency(ctx, s, application, "http://"+proxy, "http://"+nginx); err != nil {
			return fmt.Errorf("measure %s: %w", s.name, err)
		}
	}
	return nil
}

// serverLatency runs one server at address, and sends the same arrivals through both URLs in interleaved rounds.
func (b *bench) serverLatency(ctx context.Context, s busyServer, address, proxy, nginx string) error {
	if err := os.WriteFile(b.partPath(s.file), fmt.Appendf(nil, s.source, handlerTime.Seconds()), 0o644); err != nil {
		return err
	}
	running, err := b.serve(s.name, nil, s.argv(b.partPath(""), address)...)
	if err != nil {
		return err
	}
	defer func() {
		// After SIGKILL, gunicorn's workers would keep the address.
		_ = running.cmd.Process.Signal(syscall.SIGTERM)
		_ = running.cmd.Wait()
	}()
	err = running.until(ctx, s.name, func() bool {
		_, ok := readResponse(http.Get(nginx))
		return ok
	})
	if err != nil {
		return err
	}
	urls := []string{proxy, nginx}
	medians := map[string]map[string][]float64{proxy: {}, nginx: {}} // by URL, method and round
	rate := utilization * float64(s.workers) / handlerTime.Seconds()
	err = b.rounds(len(urls), func(round, i int) error {
		latencies, err := visitAtRandom(ctx, urls[i], rate, b.Time, uint64(round))
		for method, all := range latencies {
			medians[urls[i]][method] = append(medians[urls[i]][method], median(all))
		}
		return err
	})
	if err != nil {
		return err
	}
	for _, method := range []string{http.MethodGet, http.MethodPost} {
		name, ours, theirs := method+" under "+s.name, medians[proxy][method], medians[nginx][method]
		b.add(medianFigure(name+" through the proxy", "ms", ours))
		b.add(medianFigure(name+" through nginx", "ms", theirs))
		b.add(ratioFigure(name+" through the proxy ÷ through nginx", ours, theirs, atMost("ratio", 1.2)))
	}
	return nil
}

// visitAtRandom sends requests at random times, at the given mean rate per second, without waiting for earlier responses.
// It returns their latencies in milliseconds, by method.
func visitAtRandom(ctx context.Context, url string, rate float64, duration time.Duration, seed uint64) (map[string][]float64, error) {
	var (
		visitors sync.WaitGroup
		mu       sync.Mutex // guards latencies and failure
		failure  error
	)
	latencies := map[string][]float64{}
	client := &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}
	random := rand.New(rand.NewPCG(seed, 0))
	next := time.Now()
	for i := range max(writeEvery, int(rate*duration.Seconds())) {
		next = next.Add(time.Duration(random.ExpFloat64() / rate * float64(time.Second)))
		if !backoff.Sleep(ctx, time.Until(next)) {
			break
		}
		visitors.Go(func() {
			method, began := http.MethodGet, time.Now()
			var ok bool
			if i%writeEvery == 0 {
				method = http.MethodPost
				_, ok = readResponse(client.Post(url, "application/x-www-form-urlencoded", strings.NewReader("name=value")))
			} else {
				_, ok = readResponse(client.Get(url))
			}
			mu.Lock()
			defer mu.Unlock()
			latencies[method] = append(latencies[method], time.Since(began).Seconds()*1000)
			if !ok {
				failure = fmt.Errorf("%s %s: no response with status 200", method, url)
			}
		})
	}
	visitors.Wait()
	return latencies, cmp.Or(ctx.Err(), failure)
}
