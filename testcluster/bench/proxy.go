package main

import (
	"bytes"
	"context"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// nginxConfig configures nginx to handle every request with one directive. Its format arguments are nginx's
// working directory, the listen address and that directive.
const nginxConfig = `daemon off;
master_process off;
pid %[1]s/nginx.pid;
events {}
http {
	access_log off;
	client_body_temp_path %[1]s;
	proxy_temp_path %[1]s;
	fastcgi_temp_path %[1]s;
	uwsgi_temp_path %[1]s;
	scgi_temp_path %[1]s;
	keepalive_requests 1000000;
	server {
		listen %[2]s;
		location / { %[3]s; }
	}
}
`

// caddyConfig configures Caddy as a plain reverse proxy. Its format arguments are Caddy's listen address and
// the application's address.
const caddyConfig = `{
	admin off
	auto_https off
}
http://%s {
	bind 127.0.0.1
	reverse_proxy %s
}
`

// wrkPost is a Lua script that makes the load generator wrk POST a small form.
const wrkPost = `wrk.method = "POST"
wrk.body = "name=value"
wrk.headers["Content-Type"] = "application/x-www-form-urlencoded"
`

// proxy compares the request rates of a follower's proxy and of Caddy, in front of the same application.
func (b *bench) proxy(ctx context.Context) error {
	for _, tool := range []string{"wrk", "nginx", "caddy"} {
		if _, err := exec.LookPath(tool); err != nil {
			return &skipError{tool + " is not installed"}
		}
	}
	addresses, err := freeAddresses(5)
	if err != nil {
		return err
	}
	application, caddy, proxies := addresses[0], addresses[1], addresses[2:]
	c, err := b.cluster("cluster", testcluster.Options{})
	if err != nil {
		return err
	}
	defer c.Close()
	dir := b.partPath("")
	for name, text := range map[string]string{
		"nginx.conf": fmt.Sprintf(nginxConfig, dir, application, "return 200 "+strings.Repeat("x", 2048)),
		"Caddyfile":  fmt.Sprintf(caddyConfig, caddy, application),
		"post.lua":   wrkPost,
	} {
		if err := os.WriteFile(dir+name, []byte(text), 0o644); err != nil {
			return err
		}
	}
	for _, one := range []struct {
		address string
		argv    []string
	}{
		{application, []string{"nginx", "-e", "stderr", "-c", dir + "nginx.conf"}},
		{caddy, []string{"caddy", "run", "--config", dir + "Caddyfile"}},
	} {
		s, err := b.serve(one.argv[0], []string{"XDG_CONFIG_HOME=" + dir, "XDG_DATA_HOME=" + dir}, one.argv...)
		if err != nil {
			return err
		}
		defer s.stop()
		err = s.until(ctx, one.argv[0], func() bool {
			_, ok := readResponse(http.Get("http://" + one.address))
			return ok
		})
		if err != nil {
			return err
		}
	}
	for i, n := range c.Nodes {
		n.Args = append(n.Args, "--proxy", proxies[i]+"="+application, "--exec-on", "always")
	}
	starting, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	if err := c.Start(starting); err != nil {
		return err
	}
	return b.proxyRates(ctx, "http://"+proxies[1], "http://"+caddy)
}

// proxyRates measures requests per second in interleaved rounds: GETs and POSTs through a follower's proxy, and
// GETs through Caddy.
func (b *bench) proxyRates(ctx context.Context, follower, caddy string) error {
	loads := [][]string{{follower}, {"-s", b.partPath("post.lua"), follower}, {caddy}}
	rates := make([][]float64, len(loads))
	err := b.rounds(len(loads), func(_, i int) error {
		rate, err := b.wrk(ctx, loads[i]...)
		rates[i] = append(rates[i], rate)
		return err
	})
	if err != nil {
		return err
	}
	b.add(medianFigure("GETs through a follower's proxy", "/s", rates[0]))
	b.add(medianFigure("POSTs through a follower's proxy to the primary", "/s", rates[1]))
	b.add(medianFigure("GETs through Caddy", "/s", rates[2]))
	b.add(ratioFigure("GETs through a follower's proxy ÷ through Caddy", rates[0], rates[2], atLeast("ratio", 1.2)))
	b.add(ratioFigure("forwarded POSTs ÷ GETs through Caddy", rates[1], rates[2]))
	return nil
}

var wrkRate = regexp.MustCompile(`Requests/sec: +([\d.]+)`)

// wrk runs the HTTP load generator wrk with 16 connections and returns the requests per second. It returns an
// error if any request fails.
func (b *bench) wrk(ctx context.Context, args ...string) (float64, error) {
	seconds := strconv.Itoa(max(1, int(b.Time.Seconds())))
	out, err := exec.CommandContext(ctx, "wrk", append([]string{"-t1", "-c16", "-d" + seconds}, args...)...).CombinedOutput()
	if err != nil {
		return 0, fmt.Errorf("run wrk: %w: %s", err, out)
	}
	rate := wrkRate.FindSubmatch(out)
	if rate == nil || bytes.Contains(out, []byte("Non-2xx")) || bytes.Contains(out, []byte("Socket errors")) {
		return 0, fmt.Errorf("run wrk: requests failed: %s", out)
	}
	return strconv.ParseFloat(string(rate[1]), 64)
}
