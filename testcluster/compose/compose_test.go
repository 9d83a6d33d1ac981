package compose

import (
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	_ "github.com/mattn/go-sqlite3" // driver for reading the restored database and the primary's

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// waitTimeout is the timeout for each wait. It is generous, to allow for a busy machine.
const waitTimeout = 5 * time.Minute

// The cluster in docker-compose.yml replicates writes, fails over when the primary is killed or
// disconnected, and can be restored from its archive.
func TestCompose(t *testing.T) {
	testenv.Extended(t, "builds images and starts containers")
	ctx, cancel := context.WithTimeout(t.Context(), 25*time.Minute)
	defer cancel()
	if why := skipReason(ctx); why != "" {
		testenv.Missing(t, testenv.Docker, "%s", why)
	}
	begin := time.Now()
	logStep := func(what string) { t.Logf("%5.1f s: %s", time.Since(begin).Seconds(), what) }
	p := newProject(t, ctx, buildImages(t, ctx))
	logStep("images are built")
	p.compose("up", "--detach", "--no-build")
	p.waitSettled("n1", "n2", "n3")
	p.waitHealthy("n1", "n2", "n3", "app1", "app2", "app3")
	logStep("three nodes are up and healthy")

	p.addNote("app3", "first") // the application forwards the write if its node is not primary
	p.waitForNote("first", "app1", "app2", "app3")
	logStep("written on one node, read on all")

	// These are the steps of docs/quick-start.md. The second switchover covers the case that n1 is already primary.
	for range 2 {
		p.wait("a switchover to n1", func() error {
			_, err := run(ctx, nil, "docker", "exec", p.container("n1"), "lsnode", "switchover", "--to", "n1")
			return err
		})
	}
	p.checkGreen("n1", "n2", "n3")
	killed := p.primary("n1", "n2", "n3")
	rest := without([]string{"n1", "n2", "n3"}, killed)
	p.docker("kill", p.container(killed))
	p.waitSettled(rest...)
	p.addNote(app(rest[0]), "killed")
	p.waitForNote("killed", app(rest[0]), app(rest[1]))
	logStep("failed over after docker kill of " + killed)
	p.docker("start", p.container(killed))
	p.waitForNote("killed", app(killed))
	p.waitSettled("n1", "n2", "n3")
	logStep(killed + " is back with what it had missed")

	p.partition(logStep)
	p.restore()
	logStep("restored from the S3 container")
}

// checkGreen waits until the nodes report no problem or notice, and checks that their hooks have succeeded although
// the image has no shell.
func (p *project) checkGreen(nodes ...string) {
	p.t.Helper()
	for _, node := range nodes {
		p.wait(node+" to report no problem or notice", func() error {
			st, err := p.status(node)
			if findings := slices.Concat(st.Problems, st.Notices); len(findings) > 0 {
				return fmt.Errorf("it reports %+v", findings)
			}
			return err
		})
	}
	for line := range strings.Lines(p.compose(append([]string{"logs", "--no-color"}, nodes...)...)) {
		if strings.Contains(line, "hook") && strings.Contains(line, "error") {
			p.t.Errorf("a hook has failed: %s", line)
		}
	}
}

// partition disconnects the primary from the network. It checks that another node takes over and that the
// old one steps down, and then reconnects the old one.
func (p *project) partition(logStep func(string)) {
	p.t.Helper()
	cut := p.primary("n1", "n2", "n3")
	rest := without([]string{"n1", "n2", "n3"}, cut)
	p.docker("network", "disconnect", p.name+"_cluster", p.container(cut))
	p.waitSettled(rest...)
	p.wait("the node that is cut off to close its database", func() error {
		out, err := run(p.ctx, nil, "docker", "exec", p.container(cut), "/usr/local/bin/lsnode", "status", "--json")
		if err != nil {
			return err
		}
		var st api.Status
		if err := json.Unmarshal([]byte(out), &st); err != nil {
			return err
		}
		if st.Role == api.RolePrimary || len(st.Databases) != 1 || st.Databases[0].State == api.StatePrimary {
			return fmt.Errorf("it is %s with %+v", st.Role, st.Databases)
		}
		return nil
	})
	p.addNote(app(rest[0]), "partitioned")
	p.waitForNote("partitioned", app(rest[0]), app(rest[1]))
	logStep("failed over after docker network disconnect of " + cut)
	p.docker("network", "connect", "--alias", cut, p.name+"_cluster", p.container(cut))
	p.waitForNote("partitioned", app(cut))
	p.waitSettled("n1", "n2", "n3")
	logStep(cut + " is connected again, with what it had missed")
}

// restore stops the applications, restores from the archive, and compares the result with the primary's
// database.
func (p *project) restore() {
	p.t.Helper()
	p.compose("stop", "--timeout", "3", "app1", "app2", "app3")
	primary := p.primary("n1", "n2", "n3")
	p.wait("the archive to have everything", func() error {
		st, err := p.status(primary)
		switch {
		case err != nil:
			return err
		case st.Archive.State != api.ArchiveOK || len(st.Archive.Databases) != 1 || st.Archive.Databases[0].TXID != st.Databases[0].TXID:
			return fmt.Errorf("archive: %+v, database: %+v", st.Archive, st.Databases)
		}
		return nil
	})
	name := p.name + "_restored"
	p.compose("run", "--name", name, "restore")
	restored, live := p.t.TempDir(), p.t.TempDir()
	p.docker("cp", name+":/srv/app/restored.db", restored)
	p.docker("rm", "--force", name)
	for _, file := range []string{"app.db", "app.db-wal"} {
		p.docker("cp", p.container(primary)+":/srv/app/"+file, live)
	}
	got, want := rows(p.t, filepath.Join(restored, "restored.db")), rows(p.t, filepath.Join(live, "app.db"))
	if len(want) < 3 || !slices.Equal(got, want) {
		p.t.Errorf("restored: %d rows, primary: %d rows\n%q\n%q", len(got), len(want), got, want)
	}
}

// rows checks the integrity of the database at path and returns all rows of its "notes" table.
func rows(t *testing.T, path string) (all []string) {
	t.Helper()
	db, err := sql.Open("sqlite3", "file:"+path)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	var integrity string
	if err := db.QueryRow(`PRAGMA integrity_check`).Scan(&integrity); err != nil || integrity != "ok" {
		t.Fatalf("integrity of %s: %s, %v", path, integrity, err)
	}
	list, err := db.Query(`SELECT id || '|' || node || '|' || at || '|' || text FROM notes ORDER BY id`)
	if err != nil {
		t.Fatal(err)
	}
	defer list.Close()
	for list.Next() {
		var row string
		if err := list.Scan(&row); err != nil {
			t.Fatal(err)
		}
		all = append(all, row)
	}
	if err := list.Err(); err != nil {
		t.Fatal(err)
	}
	return all
}

// app returns the name of the application service that belongs to node.
func app(node string) string { return "app" + strings.TrimPrefix(node, "n") }

func without(all []string, one string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return s == one })
}

// wait calls the callback, with backoff, until it returns nil. It fails the test after waitTimeout.
func (e engine) wait(what string, try func() error) {
	e.t.Helper()
	ctx, cancel := context.WithTimeout(e.ctx, waitTimeout)
	defer cancel()
	if err := testenv.Retry(ctx, try); err != nil {
		e.t.Fatalf("wait for %s: %v: %v", what, context.Cause(ctx), err)
	}
}

// status requests a node's status through its published port.
func (p *project) status(node string) (api.Status, error) {
	ctx, cancel := context.WithTimeout(p.ctx, 3*time.Second)
	defer cancel()
	return (&api.Client{Address: fmt.Sprintf("127.0.0.1:%d", p.ports[node])}).Status(ctx)
}

// waitSettled waits until each of the nodes serves the database, sees the others as live voters, and
// reports one of them as primary.
func (p *project) waitSettled(nodes ...string) {
	p.t.Helper()
	p.wait(fmt.Sprintf("%v to settle", nodes), func() error {
		for _, node := range nodes {
			st, err := p.status(node)
			if err != nil {
				return err
			}
			voting := map[string]bool{}
			for _, n := range st.Nodes {
				voting[n.Name] = n.Voter && n.Alive
			}
			for _, other := range nodes {
				if !voting[other] {
					return fmt.Errorf("%s says of %s: %+v", node, other, st.Nodes)
				}
			}
			if len(st.Databases) != 1 || !slices.Contains(nodes, st.Primary) ||
				st.Databases[0].State != api.StateStreaming && st.Databases[0].State != api.StatePrimary {
				return fmt.Errorf("%s: primary %q, %+v", node, st.Primary, st.Databases)
			}
		}
		return nil
	})
}

// primary waits until one of the nodes is primary and returns its name.
func (p *project) primary(nodes ...string) (name string) {
	p.t.Helper()
	p.wait("a primary", func() error {
		for _, node := range nodes {
			if st, err := p.status(node); err == nil && st.Role == api.RolePrimary {
				name = node
				return nil
			}
		}
		return fmt.Errorf("none of %v is", nodes)
	})
	return name
}

// waitHealthy waits until Docker's health checks pass for all the services.
func (p *project) waitHealthy(services ...string) {
	p.t.Helper()
	argv := []string{"inspect", "--format", "{{.State.Health.Status}}"}
	for _, service := range services {
		argv = append(argv, p.container(service))
	}
	p.wait(fmt.Sprintf("%v to be healthy", services), func() error {
		out := strings.Fields(p.docker(argv...))
		if !slices.Equal(out, slices.Repeat([]string{"healthy"}, len(services))) {
			return fmt.Errorf("they are %v", out)
		}
		return nil
	})
}

// addNote posts a note to a demo application, which stores it in the database. It retries, because no node
// accepts writes during a failover.
func (p *project) addNote(app, text string) {
	p.t.Helper()
	client := &http.Client{Timeout: 10 * time.Second, CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	p.wait("a note to be taken", func() error {
		resp, err := client.PostForm(fmt.Sprintf("http://127.0.0.1:%d/notes", p.ports[app]), url.Values{"text": {text}})
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusSeeOther {
			return fmt.Errorf("%s: %s", app, resp.Status)
		}
		return nil
	})
}

// waitForNote waits until each of the applications returns the note from its local database.
func (p *project) waitForNote(text string, apps ...string) {
	p.t.Helper()
	client := &http.Client{Timeout: 5 * time.Second}
	for _, app := range apps {
		p.wait(fmt.Sprintf("%s to show %q", app, text), func() error {
			resp, err := client.Get(fmt.Sprintf("http://127.0.0.1:%d/notes?text=%s", p.ports[app], url.QueryEscape(text)))
			if err != nil {
				return err
			}
			defer resp.Body.Close()
			var answer struct {
				Notes []struct {
					Text string `json:"text"`
				} `json:"notes"`
			}
			if err := json.NewDecoder(resp.Body).Decode(&answer); err != nil {
				return err
			}
			for _, note := range answer.Notes {
				if note.Text == text {
					return nil
				}
			}
			return fmt.Errorf("it shows %+v", answer.Notes)
		})
	}
}
