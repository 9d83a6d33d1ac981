package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testcert"
)

const (
	httpsName        = "app.example.com"
	httpsPageSize    = 2048
	httpsConnections = 16
)

// nginxTLSConfig makes nginx terminate TLS in front of the proxy. Its format arguments are the benchmark's directory, the
// listen address, and further lines for the upstream block.
const nginxTLSConfig = `daemon off;
master_process off;
pid %[1]s/%[2]s.pid;
events {}
http {
	access_log off;
	client_body_temp_path %[1]s;
	proxy_temp_path %[1]s;
	fastcgi_temp_path %[1]s;
	uwsgi_temp_path %[1]s;
	scgi_temp_path %[1]s;
	keepalive_requests 1000000;
	upstream lsnode { server 127.0.0.1:8080; %[3]s }
	server {
		listen %[2]s ssl http2;
		ssl_certificate %[1]s/site.crt;
		ssl_certificate_key %[1]s/site.key;
		location / {
			proxy_pass http://lsnode;
			proxy_http_version 1.1;
			proxy_set_header Host $host;
			proxy_set_header Connection "";
			proxy_set_header X-Real-IP $remote_addr;
			proxy_set_header X-Forwarded-For $remote_addr;
			proxy_set_header X-Forwarded-Proto $scheme;
		}
	}
}
`

// caddyTLSConfig makes Caddy terminate TLS in front of the proxy. Its format argument is the benchmark's directory.
const caddyTLSConfig = `{
	admin off
	auto_https off
}
` + httpsName + `:443 {
	bind 127.0.0.4
	tls %[1]s/site.crt %[1]s/site.key
	reverse_proxy 127.0.0.1:8080
}
`

// tlsFront is one way to terminate TLS for the proxy.
type tlsFront struct {
	name, address string
	command       []string // of the web server, up to the path of its configuration; nil for lsnode alone
	config        string
	pids          []int // the processes whose CPU time counts
}

func tlsFronts(dir string) []tlsFront {
	nginx := func(name, address, upstream string) tlsFront {
		return tlsFront{name: name, address: address, command: nginxCommand, config: fmt.Sprintf(nginxTLSConfig, dir, address, upstream)}
	}
	return []tlsFront{
		{name: "lsnode alone", address: "127.0.0.1:443"},
		nginx("nginx", "127.0.0.2:443", ""), // like the manual's block, it opens a connection for each request
		nginx("nginx with keepalive", "127.0.0.3:443", "keepalive 32;"),
		{name: "Caddy", address: "127.0.0.4:443", command: []string{"caddy", "run", "--adapter", "caddyfile", "--config"},
			config: fmt.Sprintf(caddyTLSConfig, dir)},
	}
}

var nginxCommand = []string{"nginx", "-e", "stderr", "-c"}

// https compares the CPU time of a request over HTTP/2 to the proxy with that of a web server and the proxy together. All
// servers run in one network namespace, where port 443 is free.
func (b *bench) https(ctx context.Context) (err error) {
	if reason := testcluster.NetworkMissing(); reason != "" {
		return &skipError{reason}
	}
	for _, tool := range []string{"nginx", "caddy"} {
		if err := requireTool(tool); err != nil {
			return err
		}
	}
	dir, cert := b.partPath(""), testcert.New(httpsName)
	c, err := b.cluster("cluster", testcluster.Options{Size: 1, Namespace: true,
		Args: []string{"--proxy", "127.0.0.1:8080=127.0.0.1:3000", "--https-cert", dir + "site.crt", "--https-key", dir + "site.key"}})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	starting, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := errors.Join(testcert.Write(cert, dir+"site.crt", dir+"site.key"), c.Start(starting)); err != nil {
		return err
	}
	page := fmt.Sprintf(nginxConfig, dir, "127.0.0.1:3000", "return 200 "+strings.Repeat("x", httpsPageSize))
	application, err := b.serveOn(c, "application", nginxCommand, page)
	if err != nil {
		return err
	}
	defer application.stop()
	fronts, load := tlsFronts(dir), http2Load{node: c.Nodes[0], trusted: testcert.Trusting(cert)}
	for i := range fronts {
		front, watched := &fronts[i], application
		front.pids = []int{c.Nodes[0].PID()}
		if front.command != nil {
			if watched, err = b.serveOn(c, front.name, front.command, front.config); err != nil {
				return err
			}
			defer watched.stop()
			front.pids = append(front.pids, watched.cmd.Process.Pid)
		}
		if err := watched.until(ctx, front.name, func() bool { return load.works(ctx, front.address) }); err != nil {
			return err
		}
	}
	return b.compareFronts(ctx, fronts, load)
}

// serveOn starts a server on the cluster's first host, and passes it a file with the given configuration.
func (b *bench) serveOn(c *testcluster.Cluster, name string, command []string, config string) (*server, error) {
	dir, path := b.partPath(""), b.partPath(name+".conf")
	if err := os.WriteFile(path, []byte(config), 0o644); err != nil {
		return nil, err
	}
	inside := c.Network.Space(1).Launcher(app.Launcher{Path: command[0], Args: command[1:]})
	argv := append(append([]string{inside.Path}, inside.Args...), path)
	return b.serve(name, []string{"XDG_CONFIG_HOME=" + dir, "XDG_DATA_HOME=" + dir}, argv...)
}

// compareFronts measures the requests per CPU second in interleaved rounds.
func (b *bench) compareFronts(ctx context.Context, fronts []tlsFront, load http2Load) error {
	rates := make([][]float64, len(fronts))
	err := b.rounds(len(fronts), func(_, i int) error {
		before := processesCPUTime(fronts[i].pids)
		requests, err := load.run(ctx, fronts[i].address, b.Time)
		rates[i] = append(rates[i], float64(requests)/(processesCPUTime(fronts[i].pids)-before).Seconds())
		return err
	})
	if err != nil {
		return err
	}
	for i, front := range fronts {
		b.add(medianFigure("HTTPS requests per CPU second, "+front.name, "/s", rates[i]))
		if i > 0 {
			b.add(ratioFigure("HTTPS requests per CPU second, lsnode alone ÷ behind "+front.name, rates[0], rates[i], atLeast("ratio", 1)))
		}
	}
	return nil
}

// http2Load requests the page over HTTP/2, from inside a node's network namespace.
type http2Load struct {
	node    *testcluster.Node
	trusted *tls.Config
}

// run sends one request at a time on each of httpsConnections for duration d, and returns their number.
func (l http2Load) run(ctx context.Context, address string, d time.Duration) (int64, error) {
	var count atomic.Int64
	group, ctx := errgroup.WithContext(ctx)
	start := time.Now()
	for range httpsConnections {
		group.Go(func() error {
			conn, err := l.connect(ctx, address)
			if err != nil {
				return err
			}
			defer conn.Close()
			for ; time.Since(start) < d; count.Add(1) {
				if err := getPage(ctx, conn); err != nil {
					return fmt.Errorf("request the page from %s: %w", address, err)
				}
			}
			return nil
		})
	}
	err := group.Wait()
	return count.Load(), err
}

// works reports whether one request succeeds.
func (l http2Load) works(ctx context.Context, address string) bool {
	conn, err := l.connect(ctx, address)
	if err != nil {
		return false
	}
	defer conn.Close()
	return getPage(ctx, conn) == nil
}

func (l http2Load) connect(ctx context.Context, address string) (*http.ClientConn, error) {
	transport := &http.Transport{DialContext: l.node.Dial, TLSClientConfig: l.trusted.Clone(), Protocols: new(http.Protocols)}
	transport.TLSClientConfig.ServerName = httpsName
	transport.Protocols.SetHTTP2(true)
	return transport.NewClientConn(ctx, "https", address)
}

func getPage(ctx context.Context, conn *http.ClientConn) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+httpsName+"/", nil)
	if err != nil {
		return err
	}
	resp, err := conn.RoundTrip(r)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	size, err := io.Copy(io.Discard, resp.Body)
	if err == nil && (resp.StatusCode != http.StatusOK || resp.ProtoMajor != 2 || size != httpsPageSize) {
		return fmt.Errorf("got %s %s with %d bytes", resp.Proto, resp.Status, size)
	}
	return err
}
