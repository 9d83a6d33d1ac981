package browser

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp/kb"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestMain(m *testing.M) {
	if os.Getenv(app.EnvName) != "" {
		os.Exit(app.Main(os.Args[1:], os.Stdout, os.Stderr))
	}
	os.Exit(m.Run())
}

//go:embed audit.js
var audit string

// fixture holds a test cluster and a browser that shows the last node's page. The cluster has an archive, and a
// writing application runs on each node. Tests with a fake node use only the browser.
type fixture struct {
	*testcluster.Cluster
	t     *testing.T
	ctx   context.Context
	page  *Page
	banks map[*testcluster.Node]*app.Child
}

func newFixture(t *testing.T, nodes int, args ...string) *fixture {
	t.Helper()
	testenv.Extended(t, "runs real processes")
	ctx, cancel := context.WithTimeout(t.Context(), 4*time.Minute)
	t.Cleanup(cancel)
	s := &fixture{t: t, ctx: ctx, banks: map[*testcluster.Node]*app.Child{}}
	binary, err := testcluster.Build(ctx, filepath.Join("..", ".."))
	testenv.Must(s.t, err)
	apps, err := app.Self()
	testenv.Must(s.t, err)
	dir := t.TempDir()
	s.Cluster, err = testcluster.New(testcluster.Options{
		Binary: binary, Dir: dir, Apps: apps, Size: nodes, Args: append(args, "--archive", "file://"+filepath.Join(dir, "archive")),
	})
	testenv.Must(s.t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Log(s.Logs(8 << 10))
		}
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	testenv.Must(s.t, s.Start(ctx))
	for i, n := range s.Nodes {
		s.banks[n], err = apps.Start("bank", "--db", n.DB(testcluster.DatabaseName), "--worker", fmt.Sprint(i+1), "--reopen", "--rate", "100",
			"--oracle", filepath.Join(dir, fmt.Sprint("commits-", i)))
		testenv.Must(s.t, err)
		t.Cleanup(s.banks[n].Kill)
	}
	s.open(s.Nodes[nodes-1].HTTP)
	return s
}

// open loads the page of the node at address, and closes the browser when the test ends.
func (s *fixture) open(address string) {
	s.t.Helper()
	var err error
	if s.page, err = Open(s.ctx, address); errors.Is(err, ErrMissing) {
		testenv.Missing(s.t, testenv.Tools, "%v", err)
	}
	testenv.Must(s.t, err)
	s.t.Cleanup(s.page.Close)
}

// enter replaces the content of an input field with text and presses Enter.
func (s *fixture) enter(id, text string) {
	s.t.Helper()
	eval[bool](s, `document.getElementById("`+id+`").value = ""; document.getElementById("`+id+`").focus(); true`)
	testenv.Must(s.t, s.page.Press(text+kb.Enter))
}

// eval evaluates an expression in the page.
func eval[T any](s *fixture, expression string) T {
	s.t.Helper()
	v, err := Eval[T](s.page, expression)
	testenv.Must(s.t, err)
	return v
}

// wait waits until an element's text contains all of parts, and returns the text.
func (s *fixture) wait(id string, parts ...string) string {
	s.t.Helper()
	text, err := s.page.WaitText(s.ctx, id, strings.Join(parts, ", "), func(text string) bool {
		for _, part := range parts {
			if !strings.Contains(text, part) {
				return false
			}
		}
		return true
	})
	testenv.Must(s.t, err)
	return text
}

// auditViews runs the accessibility audit and takes a screenshot in both themes, at desktop and phone
// widths.
func (s *fixture) auditViews(name string) {
	s.t.Helper()
	for _, view := range []struct {
		name          string
		width, height int64
	}{{"wide", 1280, 1000}, {"phone", 360, 740}} {
		testenv.Must(s.t, s.page.Size(view.width, view.height))
		for _, theme := range []string{"light", "dark"} {
			testenv.Must(s.t, s.page.Theme(theme))
			testenv.Must(s.t, s.page.Shot(fmt.Sprintf("%s-%s-%s", name, view.name, theme)))
			for _, w := range eval[[]string](s, audit) {
				s.t.Errorf("%s, %s, %s: %s", name, view.name, theme, w)
			}
		}
	}
	testenv.Must(s.t, s.page.Size(1280, 1000))
	testenv.Must(s.t, s.page.Theme("light"))
}

// The page shows the cluster, updates live during a failover, and can start a switchover.
func TestPage(t *testing.T) {
	s := newFixture(t, 3)
	first := s.Nodes[0]
	s.wait("summary", "n1 is primary", "All 3 nodes are alive")
	s.wait("live", "live")
	s.wait("nodes", "n1\tprimary\tyes\tyes", "n2\tfollower\tyes\tyes", "n3\tfollower\tyes\tyes", first.Listen)
	s.wait("databases", "app\tstreaming", "kB", "up to ")
	_, err := s.page.WaitText(s.ctx, "databases", "what can be restored", regexp.MustCompile(`:\d\d to .*:\d\d`).MatchString)
	testenv.Must(s.t, err)
	s.wait("failovers", "n1")
	s.wait("events", "n1 is primary")
	s.wait("legend", "n2 ", "n3 ")
	s.waitPlot(2)
	s.auditViews("whole")

	first.Kill()
	heir, err := s.WaitPrimary(s.ctx, first)
	testenv.Must(s.t, err)
	s.wait("summary", heir.Name+" is primary", "n1 is down.")
	s.wait("findings", "n1 is a voter and is down", "lsnode remove n1")
	s.wait("failovers", heir.Name+" after n1", "outage: ", "last contact with n1", "became writable", "first commit")
	s.wait("events", heir.Name+" is primary after n1", "n1: dead")
	s.wait("nodes", "n1\t–\tyes\tno")
	s.auditViews("failover")

	testenv.Must(s.t, s.StartNode(first))
	testenv.Must(s.t, s.WaitSettled(s.ctx))
	s.wait("summary", "All 3 nodes are alive")
	s.switchover(first)
	s.checkEscaping()
	s.checkKeyboard()
	for _, wrong := range s.page.Problems() {
		t.Error(wrong)
	}
}

// A cluster of two hosts can use its archive as a third voter. The status page lists that voter and shows
// whether the quorum currently depends on it. If a host is down or the archive is unreachable, the page warns
// that the cluster cannot survive another host failure.
func TestPageWithArchiveVote(t *testing.T) {
	s := newFixture(t, 2, "--archive-votes")
	s.wait("vote", "third voter, on standby: one host may fail")
	s.wait("nodes", "archive\tthird voter\tyes\tyes")
	s.auditViews("archive-votes")
	first := s.Nodes[0]
	first.Kill()
	s.wait("vote", "needed now", "No host may fail now")
	s.wait("nodes", "archive\tneeded now\tyes\tyes")
	s.wait("summary", "n2 is primary")
	s.wait("findings", "no other host may fail now")
	s.auditViews("archive-needed")
	testenv.Must(s.t, s.StartNode(first))
	s.wait("vote", "one host may fail")

	archive := filepath.Join(s.Dir, "archive")
	testenv.Must(s.t, os.Rename(archive, archive+"-away"))
	// Put a regular file at the archive's path, so that lsnode cannot recreate the directory.
	testenv.Must(s.t, os.WriteFile(archive, nil, 0o600))
	s.wait("vote", "is unreachable", "No host may fail now")
	s.wait("nodes", "archive\tthird voter\tyes\tno")
	s.wait("findings", "no host may fail now")
	for _, wrong := range s.page.Problems() {
		t.Error(wrong)
	}
}

// waitPlot waits until each follower has a line in the page's replication lag plot and a link in its topology
// diagram. It then checks that the table of lag values has data.
func (s *fixture) waitPlot(followers int) {
	s.t.Helper()
	for {
		lines := eval[int](s, `[...document.querySelectorAll("#plot .series")].filter((p) => p.getAttribute("d").includes("L")).length`)
		links := eval[int](s, `document.querySelectorAll("#picture .link").length`)
		if lines >= followers && links == followers {
			break
		}
		if s.ctx.Err() != nil {
			s.t.Fatalf("the plot has %d lines, the picture %d links", lines, links)
		}
		time.Sleep(20 * time.Millisecond)
	}
	head := eval[string](s, `document.getElementById("lag-head").textContent`)
	row := eval[string](s, `document.getElementById("lag-body").firstChild.textContent`)
	if !strings.Contains(head, "n2") || !regexp.MustCompile(`^0 to 30.*\d m?s`).MatchString(row) {
		s.t.Errorf("the table has %q, %q", head, row)
	}
}

// switchover submits the switchover form, first with a wrong token, which must be rejected, and then with
// the right one.
func (s *fixture) switchover(to *testcluster.Node) {
	s.t.Helper()
	token, err := os.ReadFile(filepath.Join(s.Nodes[0].DataDir, "cluster.token"))
	testenv.Must(s.t, err)
	s.wait("to", to.Name)
	submit := func(token string) {
		s.t.Helper()
		eval[string](s, fmt.Sprintf(`document.getElementById("to").value = %q; document.getElementById("token").value = ""`, to.Name))
		eval[bool](s, `document.getElementById("token").focus(); true`)
		testenv.Must(s.t, s.page.Press(token+kb.Enter))
	}
	submit("lsn1-wrong")
	s.wait("outcome", "The token is not valid for this cluster.")
	submit(strings.TrimSpace(string(token)))
	s.wait("outcome", to.Name+" is primary.")
	s.wait("summary", to.Name+" is primary")
	s.wait("failovers", to.Name+" after", "blocked writes")
}

// checkEscaping fails the test if the page renders text from a node as HTML.
func (s *fixture) checkEscaping() {
	s.t.Helper()
	images := eval[int](s, `(() => {
		const evil = "<img src=x onerror=alert(1)>";
		addEvent({ id: 1, time: new Date().toISOString(), type: "database", node: evil, database: evil, change: "state", state: evil, reason: evil });
		const o = structuredClone(state.overview);
		for (const n of [...o.status.nodes, ...o.nodes]) n.name = n.address = evil;
		for (const d of o.status.databases) { d.name = d.error = evil; }
		o.status.archive.url = evil;
		state.overview = o;
		show();
		return document.querySelectorAll("img").length;
	})()`)
	if images != 0 {
		s.t.Errorf("%d images were made of text", images)
	}
	eval[bool](s, "refresh(); true")
}

// checkKeyboard tabs through the page. It checks that the expected controls are reached, and that each
// focused element has a visible outline.
func (s *fixture) checkKeyboard() {
	s.t.Helper()
	eval[bool](s, `document.activeElement.blur(); scrollTo(0, 0); true`)
	reached := map[string]bool{}
	for range 60 {
		testenv.Must(s.t, s.page.Press(kb.Tab))
		at := eval[struct {
			Name    string
			Visible bool
		}](s, `(() => { const e = document.activeElement, c = getComputedStyle(e);
			return { Name: e.id || e.className || e.tagName, Visible: c.outlineStyle !== "none" && parseFloat(c.outlineWidth) >= 2 }; })()`)
		if at.Name != "BODY" && !at.Visible {
			s.t.Errorf("that %s has the focus can't be seen", at.Name)
		}
		reached[at.Name] = true
	}
	for _, want := range []string{"skip", "scroll", "SUMMARY", "events", "to", "token", "BUTTON"} {
		if !reached[want] {
			s.t.Errorf("%s is not reached by keyboard; reached are %v", want, reached)
		}
	}
}
