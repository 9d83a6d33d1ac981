package main

import (
	"context"
	"database/sql"
	_ "embed"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/lsnode/lsnode/internal/sys/shellword"
	"github.com/lsnode/lsnode/testcluster"
)

//go:embed notes.py
var notesSource []byte

const (
	siteHosts = 3
	// hostCores leaves 0.8 of two cores to the visitors and the load balancer, so that only the quotas limit the site.
	hostCores = 0.4
)

// notesSchema creates the site's table, and gives each of 40 authors 500 notes.
const notesSchema = `CREATE TABLE note(id INTEGER PRIMARY KEY, author INTEGER, text TEXT);
CREATE INDEX note_author ON note(author);
WITH RECURSIVE n(i) AS (SELECT 0 UNION ALL SELECT i + 1 FROM n WHERE i < 19999)
INSERT INTO note(author, text) SELECT i % 40, hex(randomblob(50)) FROM n`

// balancerConfig configures nginx as a load balancer. Its format arguments are nginx's working directory, the listen
// address, and the directives of the upstream block.
const balancerConfig = `daemon off;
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
	upstream hosts { %[3]s keepalive 64; }
	server {
		listen %[2]s;
		location / {
			proxy_pass http://hosts;
			proxy_http_version 1.1;
			proxy_set_header Connection "";
		}
	}
}
`

// noteSite runs the Django site of notes.py twice: on hosts that each have nginx and an unreplicated database, and on hosts
// that form a cluster. Each host is a [cpuGroup]. A noteSite is not safe for concurrent use.
type noteSite struct {
	b *bench

	copies           []string // addresses of the unreplicated hosts
	leastConnections string   // address of a load balancer in front of the cluster
	roundRobin       string   // address of another one
	primary          string   // name of the cluster's primary

	cleanups // close stops all processes, and removes the hosts
}

// start starts all hosts and both load balancers, and waits until they serve the site. Call close even if it fails.
func (s *noteSite) start(ctx context.Context) (err error) {
	if err := os.MkdirAll(s.b.partPath(""), 0o755); err != nil {
		return err
	}
	if err := os.WriteFile(s.b.partPath("notes.py"), notesSource, 0o644); err != nil {
		return err
	}
	for i := range siteHosts {
		if err := s.startCopy(ctx, fmt.Sprint("copy", i+1)); err != nil {
			return err
		}
	}
	proxies, err := s.startCluster(ctx)
	if err != nil {
		return err
	}
	servers := "server " + strings.Join(proxies, "; server ") + ";"
	if s.leastConnections, err = s.startNginx(ctx, "least-connections", "env", balancerConfig, "least_conn; "+servers); err != nil {
		return err
	}
	s.roundRobin, err = s.startNginx(ctx, "round-robin", "env", balancerConfig, servers)
	return err
}

// addHost creates a host, and returns the path of a script that runs program on it.
func (s *noteSite) addHost(name, program string) (string, error) {
	group, err := newCPUGroup(name, hostCores)
	if err != nil {
		return "", err
	}
	s.onClose(group.remove)
	script := s.b.partPath("on-" + name)
	return script, group.wrap(script, program)
}

// serve starts a server that runs until close.
func (s *noteSite) serve(name string, env []string, argv ...string) (*server, error) {
	running, err := s.b.serve(name, env, argv...)
	if err == nil {
		s.stopOnClose(running)
	}
	return running, err
}

// gunicorn returns the shell command that serves the site at address.
func (s *noteSite) gunicorn(address string) string {
	return "exec gunicorn --workers 3 --bind " + address + " --chdir " + shellword.Quote(s.b.partPath("")) + " notes"
}

// startCopy starts a host with gunicorn, nginx and a database of its own.
func (s *noteSite) startCopy(ctx context.Context, name string) error {
	onHost, err := s.addHost(name, "env")
	if err != nil {
		return err
	}
	db, err := s.b.plain(name)
	if err != nil {
		return err
	}
	if err := addNotes(ctx, db); err != nil {
		return err
	}
	application, err := freeAddresses(1)
	if err != nil {
		return err
	}
	if _, err := s.serve(name+"-gunicorn", notesEnv(name, db), onHost, "sh", "-c", s.gunicorn(application[0])); err != nil {
		return err
	}
	front, err := s.startNginx(ctx, name, onHost, nginxConfig, "proxy_pass http://"+application[0])
	s.copies = append(s.copies, front)
	return err
}

// startCluster starts the hosts of a cluster with the README's flags, and returns the addresses of their proxies.
func (s *noteSite) startCluster(ctx context.Context) ([]string, error) {
	addresses, err := freeAddresses(2 * siteHosts)
	if err != nil {
		return nil, err
	}
	proxies, applications := addresses[:siteHosts], addresses[siteHosts:]
	c, err := s.b.cluster("cluster", testcluster.Options{Size: siteHosts, Args: []string{"--archive", "file://" + s.b.partPath("archive"),
		"--exec-on", "always", "--proxy-sync", "--proxy-replica-paths", "/notes/*"}})
	if err != nil {
		return nil, err
	}
	defer s.onClose(c.Close) // after the hosts' cleanups, so that it runs before them
	for i, n := range c.Nodes {
		if n.Binary, err = s.addHost(n.Name, s.b.binary); err != nil {
			return nil, err
		}
		n.Env = slices.Concat(n.Env, notesEnv(n.Name, n.DB(testcluster.DatabaseName)))
		n.Args = slices.Concat(n.Args, []string{"--exec", s.gunicorn(applications[i]), "--proxy", proxies[i] + "=" + applications[i]})
	}
	s.primary = c.Nodes[0].Name
	if err := addNotes(ctx, c.Nodes[0].DB(testcluster.DatabaseName)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, 5*time.Minute)
	defer cancel()
	if err := c.Start(ctx); err != nil {
		return nil, err
	}
	// A proxy forwards reads while its application starts, so ask the applications themselves.
	for i, n := range c.Nodes {
		logs := server{log: n.LogFile}
		if err := logs.until(ctx, "the application on "+n.Name, func() bool { return servesNotes(applications[i]) }); err != nil {
			return nil, err
		}
	}
	return proxies, nil
}

// startNginx is like [bench.startNginx], and returns the address once nginx serves the site.
func (s *noteSite) startNginx(ctx context.Context, name, launcher, config, directives string) (string, error) {
	nginx, address, err := s.b.startNginx(name, launcher, config, directives)
	if err != nil {
		return "", err
	}
	s.stopOnClose(nginx)
	return address, nginx.until(ctx, "the site behind "+name, func() bool { return servesNotes(address) })
}

// startNginx starts nginx on a free address, which it returns. launcher is env, or env on a host. The format arguments of
// config are nginx's directory, its address and directives.
func (b *bench) startNginx(name, launcher, config, directives string) (*server, string, error) {
	address, err := freeAddresses(1)
	if err != nil {
		return nil, "", err
	}
	dir := b.partPath(name + "-nginx")
	if err := os.Mkdir(dir, 0o755); err != nil {
		return nil, "", err
	}
	if err := os.WriteFile(dir+"/nginx.conf", fmt.Appendf(nil, config, dir, address[0], directives), 0o644); err != nil {
		return nil, "", err
	}
	nginx, err := b.serve(name+"-nginx", nil, launcher, "nginx", "-e", "stderr", "-c", dir+"/nginx.conf")
	return nginx, address[0], err
}

// notesEnv returns the variables with which notes.py runs on a host.
func notesEnv(host, db string) []string { return []string{"NOTES_HOST=" + host, "NOTES_DB=" + db} }

// servesNotes reports whether the server at address responds with a page of notes.
func servesNotes(address string) bool {
	client := http.Client{Timeout: 30 * time.Second}
	_, ok := readResponse(client.Get("http://" + address + notesPath(0, cheapPage.name)))
	return ok
}

// addNotes adds the site's table to the database at path.
func addNotes(ctx context.Context, path string) error {
	db, err := sql.Open("sqlite3", path)
	if err != nil {
		return fmt.Errorf("add notes to %s: %w", path, err)
	}
	if _, err := db.ExecContext(ctx, notesSchema); err != nil {
		return errors.Join(fmt.Errorf("add notes to %s: %w", path, err), db.Close())
	}
	return db.Close()
}
