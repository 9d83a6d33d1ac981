//go:build linux

package frontends

// This file starts one application under several servers, on 127.0.0.1:3000. The application waits for the query's ms,
// and responds with its text, repeat times. Three paths differ:
//
//   - /write appends the query's id to the file "journal", and adds the SHA-256 of the request's body to the response.
//   - /reject responds with status 401, without reading the body.
//   - /events sends one event, and a second when the client has created the file that id names.

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

const applicationAddress = "127.0.0.1:3000"

// appServer is a server that can run the application.
type appServer struct {
	name    string
	command string // runs in a copy of testdata; empty for Go's server
}

func appServers() []appServer {
	fpm := "php-fpm"
	if versions, _ := filepath.Glob("/usr/sbin/php-fpm*"); len(versions) > 0 {
		fpm = filepath.Base(versions[0])
	}
	return []appServer{
		{"go", ""},
		{"uwsgi", "uwsgi_python3 --master --processes 4 --disable-logging --socket-timeout 60 --wsgi-file app.py --http-socket " +
			applicationAddress},
		{"gunicorn", "gunicorn --workers 4 --preload --max-requests 200 --bind " + applicationAddress + " app"},
		{"puma", "puma --environment production --threads 5:5 --bind tcp://" + applicationAddress + " app.ru"},
		{"node", "node app.js"},
		{"php-fpm", fpm + " -n --nodaemonize --allow-to-run-as-root --fpm-config fpm.conf"},
	}
}

// tools returns the programs that the server needs.
func (s appServer) tools() []string {
	argv := strings.Fields(s.command)
	return argv[:min(len(argv), 1)]
}

// start runs the application in dir, and returns the locations with which a plain nginx serves it.
func (s appServer) start(t *testing.T, dir string) (locations string) {
	t.Helper()
	testenv.Must(t, os.CopyFS(dir, os.DirFS("testdata")))
	locations = fmt.Sprintf(`location / { proxy_pass http://%[1]s; }
		location /events { proxy_pass http://%[1]s; proxy_buffering off; }`, applicationAddress)
	switch s.name {
	case "go":
		ln, err := net.Listen("tcp", applicationAddress)
		testenv.Must(t, err)
		server := &http.Server{Handler: goApplication{dir}}
		go server.Serve(ln)
		t.Cleanup(func() { server.Close() })
	case "php-fpm":
		locations = s.startPHP(t, dir)
	default:
		serve(t, dir, strings.Fields(s.command)...)
	}
	awaitPort(t, applicationAddress)
	return locations
}

// startPHP is like start for php-fpm, which needs the manual's inner server block.
func (s appServer) startPHP(t *testing.T, dir string) (locations string) {
	t.Helper()
	const (
		address = "127.0.0.1:9000"
		rewrite = "rewrite ^ /app.php$uri;"
		params  = `include /etc/nginx/fastcgi.conf; fastcgi_split_path_info ^(.+\.php)(/.*)$;
			fastcgi_param PATH_INFO $fastcgi_path_info;`
	)
	write(t, dir, "fpm.conf", "error_log = "+dir+"/fpm.log\n[app]\nlisten = "+address+
		"\npm = static\npm.max_children = 4\npm.max_requests = 500\n")
	serve(t, dir, strings.Fields(s.command)...)
	awaitPort(t, address)
	startNginx(t, applicationAddress, replace(t, snippet(t, "nginx.md", "nginx", 1), "/var/www/app", dir,
		"index index.php;", rewrite, "include snippets/fastcgi-php.conf;", params, "unix:/run/php/php-fpm.sock", address))
	return fmt.Sprintf("root %s; %s location / { %s fastcgi_pass %s; }", dir, rewrite, params, address)
}

// goApplication is the application for Go's server.
type goApplication struct{ dir string }

func (a goApplication) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	query := r.URL.Query()
	repeat, _ := strconv.Atoi(query.Get("repeat"))
	ms, _ := strconv.Atoi(query.Get("ms"))
	text := strings.Repeat(query.Get("text"), repeat)
	switch r.URL.Path {
	case "/events":
		a.sendEvents(w, query.Get("id"))
		return
	case "/reject":
		w.WriteHeader(http.StatusUnauthorized)
	case "/write":
		hash := sha256.New()
		_, _ = io.Copy(hash, r.Body) // the hash shows a truncation
		text += fmt.Sprintf("%x", hash.Sum(nil))
		journal, err := os.OpenFile(filepath.Join(a.dir, "journal"), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
		if err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		defer journal.Close()
		fmt.Fprintln(journal, query.Get("id"))
	}
	time.Sleep(time.Duration(ms) * time.Millisecond)
	fmt.Fprint(w, text)
}

func (a goApplication) sendEvents(w http.ResponseWriter, name string) {
	w.Header().Set("Content-Type", "text/event-stream")
	fmt.Fprint(w, firstEvent)
	_ = http.NewResponseController(w).Flush()
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	if testenv.Retry(ctx, func() error { _, err := os.Stat(filepath.Join(a.dir, name)); return err }) == nil {
		fmt.Fprint(w, secondEvent)
	}
}
