package compose

import (
	"context"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/backoff"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// platform imitates a hosting platform with an S3 server. Its two networks reach that server, but not each other.
type platform struct {
	recipe
	first, broken, second string // images: with one migration, with a failing third one, and with two
	network, isolated     string
}

// newPlatform builds the Dockerfile of docs/one-container.md, and starts the S3 server.
func newPlatform(t *testing.T) platform {
	t.Helper()
	p := platform{recipe: newRecipe(t)}
	testenv.Tool(t, "/usr/bin/python3")
	dockerfile := regexp.MustCompile("(?s)```dockerfile\n(.*?)```").FindStringSubmatch(readFile(t, "docs/one-container.md"))
	if dockerfile == nil {
		t.Fatal("docs/one-container.md has no Dockerfile")
	}
	base := p.languageImage("/usr/bin/python3", "/usr/lib/python3.*", "/bin/mkdir")
	flags := repeatFlag("--build-arg", "BASE="+base, "LSNODE="+p.nodeImage())
	dir := t.TempDir()
	build(t, p.ctx, "testdata/notes", nil, "cp", "-R", ".", dir)
	writeFile(t, filepath.Join(dir, "Dockerfile"), dockerfile[1])
	p.first = p.buildImage("first", dir, flags...)
	writeFile(t, filepath.Join(dir, "migrations", "2.sql"), "ALTER TABLE notes ADD COLUMN author TEXT")
	p.second = p.buildImage("second", dir, flags...)
	writeFile(t, filepath.Join(dir, "migrations", "3.sql"), "DELETE FROM notes; DROP TABLE missing")
	p.broken = p.buildImage("broken", dir, flags...)

	p.removeAtEnd()
	p.network = p.prefix + "site"
	p.isolated = p.prefix + "isolated"
	p.docker("network", "create", "--internal", p.network)
	p.docker("network", "create", "--internal", p.isolated)
	p.startS3(base, p.network, p.isolated)
	p.expect("GET", "http://"+p.ip(p.prefix+"s3")+":7070/health", "", "")
	return p
}

// ip returns a container's address in the site's network.
func (p platform) ip(container string) string {
	p.t.Helper()
	return strings.TrimSpace(p.docker("inspect", "--format", fmt.Sprintf("{{(index .NetworkSettings.Networks %q).IPAddress}}", p.network), container))
}

// site is one application on a platform.
type site struct {
	platform
	name, token string
	archive     string // prefix in the bucket
	started     int    // number of containers

	route     atomic.Value // the URL that receives the traffic
	written   atomic.Int64
	confirmed sync.Map // the notes for which the application has reported success
}

func (p platform) newSite(t *testing.T) *site {
	p.t = t
	name := p.prefix + strings.ToLower(filepath.Base(t.Name()))
	return &site{platform: p, name: name, archive: name, token: p.newToken()}
}

// volume returns the flags of a container with the site's volume, a read-only root and a user that the image lacks.
func (s *site) volume(more ...string) []string {
	return append([]string{"--volume", s.name + ":/data", "--read-only", "--user", "4711"}, more...)
}

func (s *site) archiveURL(path string) string { return s3server.URL("http://s3:7070", s.archive+path) }

// start starts a container with the site's secrets, and returns its name. A command replaces the image's CMD.
func (s *site) start(image string, flags []string, command ...string) string {
	s.t.Helper()
	s.started++
	name := fmt.Sprint(s.name, "-", s.started)
	if !slices.Contains(flags, "--network") {
		flags = append([]string{"--network", s.network}, flags...)
	}
	secrets := repeatFlag("--env", append(s3server.Env(), "LSNODE_TOKEN="+s.token, "LSNODE_ARCHIVE="+s.archiveURL(""))...)
	s.docker(slices.Concat([]string{"run", "--detach", "--name", name, "--dns", "127.0.0.1"}, secrets, flags, []string{image}, command)...)
	return name
}

// serve is like start, but also moves the traffic to the container once it responds, and writes a note.
func (s *site) serve(image string, flags []string, command ...string) string {
	s.t.Helper()
	name := s.start(image, flags, command...)
	url := "http://" + s.ip(name) + ":8080"
	s.expect("GET", url, "", "text")
	s.route.Store(url)
	s.wait("a write", s.write)
	return name
}

// exec repeats a command in a running container until it succeeds.
func (s *site) exec(container string, command ...string) {
	s.t.Helper()
	s.wait(strings.Join(command, " "), func() error {
		_, err := run(s.ctx, nil, append([]string{"docker", "exec", container}, command...)...)
		return err
	})
}

// wantExit waits for a container's exit with the given status, removes it, and returns its log, which must contain text.
func (s *site) wantExit(container string, status int, text string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.ctx, waitTimeout)
	defer cancel()
	if got := strings.TrimSpace(engine{s.t, ctx}.docker("wait", container)); got != fmt.Sprint(status) {
		s.t.Fatalf("%s exited with %s, want %d", container, got, status)
	}
	log, err := run(ctx, nil, "sh", "-c", `docker logs "$0" 2>&1`, container)
	if err != nil {
		s.t.Fatal(err)
	}
	if !strings.Contains(log, text) {
		s.t.Fatalf("the log of %s lacks %q", container, text)
	}
	s.docker("rm", container)
	return log
}

// stop gives a container ten seconds to stop, and continues like wantExit.
func (s *site) stop(container string, status int, text string) string {
	s.t.Helper()
	s.docker("stop", "-t", "10", container)
	return s.wantExit(container, status, text)
}

// write sends one note to the container that has the traffic.
func (s *site) write() error {
	r := s.recipe
	var cancel context.CancelFunc
	r.ctx, cancel = context.WithTimeout(s.ctx, time.Second) // a removed container does not reject connections
	defer cancel()
	note := fmt.Sprint("note-", s.written.Add(1))
	_, err := r.request("POST", s.route.Load().(string), note)
	if err == nil {
		s.confirmed.Store(note, true)
	}
	return err
}

// load writes notes until the returned function is called.
func (s *site) load() (stop func()) {
	ctx, cancel := context.WithCancel(s.t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for backoff.Sleep(ctx, 20*time.Millisecond) {
			_ = s.write() // the site is down during some deploys
		}
	})
	return func() { cancel(); writer.Wait() }
}

// wantNotes fails the test unless a listing has every confirmed note.
func (s *site) wantNotes(where, listing string) {
	s.t.Helper()
	var missing []string
	found, count := strings.Fields(listing), 0
	for note := range s.confirmed.Range {
		if count++; !slices.Contains(found, note.(string)) {
			missing = append(missing, note.(string))
		}
	}
	if len(missing) > 0 {
		s.t.Fatalf("%s lacks %d of %d confirmed notes: %v", where, len(missing), count, missing)
	}
	s.t.Logf("%s has all %d confirmed notes", where, count)
}

// checkRestore restores the database in a temporary container, and checks its notes.
func (s *site) checkRestore(flags ...string) {
	s.t.Helper()
	command := []string{"sh", "-c", `lsnode restore "$0" -o /data/r.db "$@" && python3 app.py list /data/r.db`, s.archiveURL("/app")}
	s.wantNotes("a restore", s.wantExit(s.start(s.first, nil, append(command, flags...)...), 0, ""))
}

// finish checks the notes on the site, stops the containers in order, and checks a restore.
func (s *site) finish(containers ...string) {
	s.t.Helper()
	listing, err := s.request("GET", s.route.Load().(string), "")
	if err != nil {
		s.t.Fatal(err)
	}
	s.wantNotes("the site", listing)
	for _, name := range containers {
		s.stop(name, 0, "")
	}
	s.checkRestore()
}
