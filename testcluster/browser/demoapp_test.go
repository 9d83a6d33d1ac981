package browser

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/ports"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestDemoPageKeepsTypedTextWhileItUpdates(t *testing.T) {
	testenv.Extended(t, "builds a binary")
	dir := t.TempDir()
	if out, err := exec.Command("go", "build", "-C", "../..", "-o", dir, "./deploy/demo-app").CombinedOutput(); err != nil {
		t.Fatalf("build the demo application: %v: %s", err, out)
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"node": "n1", "role": "primary", "primary": "n1"}`)
	}))
	defer node.Close()
	address, err := ports.Address()
	testenv.Must(t, err)
	demo := exec.CommandContext(ctx, filepath.Join(dir, "demo-app"), "-listen", address, "-node", node.URL, "-db", filepath.Join(dir, "app.db"))
	testenv.Must(t, demo.Start())
	t.Cleanup(func() { _ = demo.Wait() })
	post := func(text string) error {
		response, err := http.PostForm("http://"+address+"/notes", url.Values{"text": {text}})
		if err != nil {
			return err
		}
		return response.Body.Close()
	}
	testenv.Must(t, testenv.Retry(ctx, func() error { return post("first") }))

	s := &fixture{t: t, ctx: ctx}
	s.open(address)
	eval[bool](s, `(document.querySelector("input").focus(), true)`)
	testenv.Must(t, s.page.Press("half a"))
	testenv.Must(t, post("from another visitor"))
	s.wait("notes", "from another visitor")
	testenv.Must(t, s.page.Press(" thought"))
	if got, want := eval[string](s, `document.querySelector("input").value`), "half a thought"; got != want {
		t.Errorf("after an update, the field has %q, want %q", got, want)
	}
	testenv.Must(t, s.page.Shot("demo-app"))

	testenv.Must(t, demo.Process.Kill())
	s.wait("state", "Cannot update the notes")
}
