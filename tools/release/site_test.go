package main

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

const (
	createDatabase = "runuser -u app -- sqlite3 /srv/app/app.db 'CREATE TABLE notes (n INTEGER PRIMARY KEY); INSERT INTO notes VALUES (0)'"
	credentials    = "AWS_ACCESS_KEY_ID=lsnodetest\nAWS_SECRET_ACCESS_KEY=lsnodetestsecret"
	polkitRules    = "/etc/polkit-1/rules.d/50-lsnode.rules"
	curl           = "curl -sS --fail-with-body -m 20 "
)

// archiveURL returns the quoted URL of a prefix in the lab's bucket.
func archiveURL(prefix string) string {
	return "'s3://archive/" + prefix + "?endpoint=http://" + labAddress + ":7070&region=us-east-1&path-style=true'"
}

// serveArchive starts the S3 server, with an empty bucket.
func (l *lab) serveArchive() {
	store := l.t.TempDir()
	must(l.t, os.Mkdir(filepath.Join(store, "archive"), 0o755))
	l.serve(l.s3Server, "--quiet", "--port", labAddress+":7070", "--access", "lsnodetest", "--secret", "lsnodetestsecret", "posix", store)
	eventually(l.t, func() error {
		_, err := l.try("curl -sS " + labAddress + ":7070")
		return err
	})
}

// manual returns the first group of a pattern's first match in a page of the manual.
func manual(t *testing.T, page, pattern string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", page))
	must(t, err)
	match := regexp.MustCompile(pattern).FindSubmatch(text)
	if match == nil {
		t.Fatalf("%s has no match for %s", page, pattern)
	}
	return string(match[1])
}

// site is a web application on hosts behind HAProxy, configured with the manual's recipes. The application is a
// service with its own user, and never reconnects to its database.
type site struct {
	*lab
	hosts     []*host // the hosts that the operator takes for members
	primary   *host   // as of the last check
	token     string  // the operator's copy
	flags     string  // the recipes' flags, which every node needs
	entrance  string  // the address to which users send requests
	volumes   bool    // whether hosts keep the database on a separate volume
	mode      fs.FileMode
	confirmed int // the rows from 0 to this one are written and archived

	primaryOnly bool // whether the application must run only on the primary
}

// newSite starts the S3 server and HAProxy. The database's files may have at most the permissions in mode.
func newSite(t *testing.T, files labFiles, mode fs.FileMode) *site {
	s := &site{lab: newLab(t, files), entrance: labAddress, mode: mode}
	s.flags = " " + manual(t, "docs/load-balancers.md", "`(--http \\S+)`") +
		" " + manual(t, "docs/applications.md", `lsnode setup (--on-promote '.*')`)

	s.serveArchive()

	config := manual(t, "docs/load-balancers.md", "(?s)Without the proxies, this.*?```haproxy\n(.*?)```")
	config = strings.ReplaceAll(config, "server n3", "server n4 10.0.0.4:3000 port 7480\n    server n3")
	path := filepath.Join(t.TempDir(), "haproxy.cfg")
	must(t, os.WriteFile(path, []byte(config), 0o644))
	s.serve("haproxy", "-q", "-n", "100", "-f", path)
	eventually(t, func() error {
		_, err := s.try("curl -sS " + labAddress)
		return err
	})
	return s
}

// provision boots a host at the first free address, with the application, a package and the operator's secrets.
// It starts neither the application nor lsnode.
func (s *site) provision(packageName string) *host {
	number := 1
	for slices.ContainsFunc(s.hosts, func(h *host) bool { return h.number == number }) {
		number++
	}
	var h *host
	if packageName == currentPackage {
		h = s.newHost(number, s.installed)
	} else {
		h = s.newHost(number, s.t.TempDir())
		h.install(packageName)
	}
	s.hosts = append(s.hosts, h)
	h.write("credentials", credentials)
	h.write("cluster.token", s.token)
	h.write(polkitRules, manual(s.t, "docs/applications.md", "(?s)```js\n(polkit.*?)```"))
	h.do(fmt.Sprint("chmod 600 credentials cluster.token; sh /opt/test/provision.sh ", s.volumes))
	return h
}

// provisionFirst provisions a host on which the application already runs with its database.
func (s *site) provisionFirst(packageName string) *host {
	h := s.provision(packageName)
	h.do(fmt.Sprintf("%s; chmod %o /srv/app/app.db", createDatabase, s.mode))
	h.startApplication()
	return h
}

// startApplication starts or restarts the application, which creates an empty database file if there is none.
func (h *host) startApplication() {
	h.do("systemctl restart site; systemctl --quiet enable --no-reload site")
	h.await("curl -sS localhost:3000")
}

// runAsRoot runs a node as from a root shell with the credentials exported, and waits until it is ready.
func (h *host) runAsRoot(command string) {
	h.do("systemd-run --unit run-lsnode --quiet --same-dir -p EnvironmentFile=/root/credentials -p KillMode=process " + command)
	h.await("lsnode health")
}

// discard destroys hosts without notifying the cluster.
func (s *site) discard(hosts ...*host) {
	for _, h := range slices.Clone(hosts) {
		s.t.Logf("%s is destroyed", h.name)
		h.destroy()
		s.hosts = s.others(h)
	}
}

func (s *site) others(h *host) []*host {
	return slices.DeleteFunc(slices.Clone(s.hosts), func(other *host) bool { return other == h })
}

// promote makes h the primary. A new member is not eligible until it votes.
func (s *site) promote(h *host) {
	s.t.Logf("switchover to %s", h.name)
	h.await(curl + "localhost:7480/primary || lsnode switchover --to " + h.name)
}

// errUnhealthy means that lsnode reports a problem.
var errUnhealthy = errors.New("the health check fails")

// expectWorking waits until the health check passes and the site works.
func (s *site) expectWorking() {
	s.t.Helper()
	eventually(s.t, s.check)
}

// expectNoSilentFailure waits until the site works or the health check fails.
func (s *site) expectNoSilentFailure() {
	s.t.Helper()
	eventually(s.t, func() error {
		err := s.check()
		if errors.Is(err, errUnhealthy) {
			s.t.Log(err)
			return nil
		}
		return err
	})
}

// check runs the health check and, if that passes, checks what an operator concludes from it.
func (s *site) check() error {
	observer := s.hosts[s.confirmed%len(s.hosts)]
	if _, err := observer.try("lsnode health --cluster"); err != nil {
		return fmt.Errorf("%w: %w", errUnhealthy, err)
	}
	for _, check := range []func() error{s.checkPrimary, s.checkWrite, s.checkReplicas} {
		if err := check(); err != nil {
			return fmt.Errorf("the health check passes, but %w", err)
		}
	}
	return s.checkRestore(observer, "app")
}

// checkPrimary checks that exactly one host would run a cron job from an earlier manual, which works with every version.
func (s *site) checkPrimary() error {
	const condition = `lsnode status --json | grep -q '^  "role": "primary"'`
	var primaries []string
	for _, h := range s.hosts {
		if _, err := h.try(condition); err == nil {
			s.primary, primaries = h, append(primaries, h.name)
		}
	}
	if len(primaries) != 1 {
		return fmt.Errorf("the primaries are %q", primaries)
	}
	return nil
}

// checkWrite writes a row as a user would, and waits until it is archived.
func (s *site) checkWrite() error {
	if _, err := s.try(fmt.Sprintf("%s-X POST %s/%d", curl, s.entrance, s.confirmed+1)); err != nil {
		return fmt.Errorf("the application cannot write: %w", err)
	}
	// A failover between the write and the sync may lose the row, so it counts only if it still exists afterwards.
	rows, err := s.primary.try("lsnode sync app --archived >/dev/null; " + curl + "localhost:3000")
	if err == nil {
		err = hasRows(rows, s.confirmed+1)
	}
	if err != nil {
		return fmt.Errorf("a write is not confirmed: %w", err)
	}
	s.confirmed++
	return nil
}

// checkReplicas checks the files' modes, and the rows that each host's application reads. On a follower, that
// read also leaves the application's connection read-only.
func (s *site) checkReplicas() error {
	for _, h := range s.hosts {
		open, err := h.try(fmt.Sprintf("find /srv/app -name 'app.db*' -type f -size +0 -perm /%o -ls", fs.ModePerm&^s.mode))
		if err != nil {
			return err
		}
		if open != "" {
			s.t.Fatalf("%s has files that are more open than %04o:\n%s", h.name, s.mode, open)
		}
		rows, err := s.try(curl + h.address + ":3000")
		if s.primaryOnly && h != s.primary {
			if err == nil {
				return fmt.Errorf("the application runs on the standby %s", h.name)
			}
			rows, err = h.try("runuser -u app -- sqlite3 -readonly /srv/app/app.db 'SELECT n FROM notes'")
		}
		if err == nil {
			err = hasRows(rows, s.confirmed)
		}
		if err != nil {
			return fmt.Errorf("the application on %s cannot read all rows: %w", h.name, err)
		}
	}
	return nil
}

// checkRestore restores a database, given by name or URL. A missing row fails the test immediately, because a later
// upload could hide the loss.
func (s *site) checkRestore(h *host, source string) error {
	rows, err := h.try("rm -f restored.db*; env $(cat credentials) lsnode restore " + source +
		" -o restored.db >log 2>&1 || { cat log; false; }; sqlite3 restored.db 'SELECT n FROM notes'")
	if err != nil {
		return fmt.Errorf("a restore fails: %w", err)
	}
	if err := hasRows(rows, s.confirmed); err != nil {
		s.t.Fatalf("a restore on %s is incomplete: %v", h.name, err)
	}
	return nil
}

// hasRows checks that a list of numbers includes 0 to last.
func hasRows(list string, last int) error {
	rows := strings.Fields(list)
	for n := range last + 1 {
		if !slices.Contains(rows, strconv.Itoa(n)) {
			return fmt.Errorf("row %d of %d is missing from %v", n, last, rows)
		}
	}
	return nil
}
