package cli

import (
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
)

// TestErrorsMoveNoCursor checks that error messages do not pass on terminal escape sequences from a server's
// response, a file name or an argument.
func TestErrorsMoveNoCursor(t *testing.T) {
	t.Parallel()
	const evil = "\x1b]0;title\x07\x1b[2J\u009b2Jgone\u202e\r"
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusConflict)
		_, _ = w.Write([]byte(`{"error":"` + strings.NewReplacer("\x1b", `\u001b`, "\x07", `\u0007`, "\r", `\r`).Replace(evil) + `"}`))
	}))
	defer s.Close()
	for _, args := range [][]string{
		{"status", "--http", s.Listener.Addr().String()},
		{"restore", "file://" + filepath.Join(t.TempDir(), "none"), "-o", evil},
		{"release", filepath.Join(t.TempDir(), evil)},
		{"config", "check", evil},
		{evil},
	} {
		o := call(t, nil, nil, args...)
		if o.code == 0 || o.err == "" || strings.ContainsAny(o.out+o.err, "\x1b\x07\r\u009b\u202e") {
			t.Errorf("%q ended with %d and wrote %q, %q", args, o.code, o.out, o.err)
		}
	}
	if o := call(t, nil, nil, "status", "--http", s.Listener.Addr().String()); !strings.Contains(o.err, "gone") {
		t.Errorf("the answer's own words are missing: %q", o.err)
	}
}

// TestSettingsAreUTF8 checks that paths that are not UTF-8 are rejected if they would be sent to a node,
// but accepted by local commands.
func TestSettingsAreUTF8(t *testing.T) {
	t.Parallel()
	const path = "/srv/b\xfccher.db"
	for _, c := range []struct {
		environ []string
		args    []string
	}{
		{nil, []string{"run", "--data-dir", "d", "--db", path}},
		{nil, []string{"register", path, "--data-dir", "d"}},
		{[]string{"LSNODE_DB=" + path}, []string{"run", "--data-dir", "d"}},
	} {
		if o := call(t, c.environ, nil, c.args...); o.code != 2 || o.config != nil || !strings.Contains(o.err, `b\xfccher`) {
			t.Errorf("%q, %q: status %d, %q; want it refused", c.environ, c.args, o.code, o.err)
		}
	}
	if o := call(t, nil, nil, "release", path); o.code != 1 || !strings.Contains(o.err, "does not exist") {
		t.Errorf("release of a file whose name is not UTF-8: status %d, %q", o.code, o.err)
	}
}

func TestArgumentsPassUnchanged(t *testing.T) {
	t.Parallel()
	const name = "b\xfccher.db"
	a := &app{ctx: t.Context(), settings: &settings{}}
	for command, arguments := range map[string]func(*cli) []string{
		"once":       func(c *cli) []string { return c.Once.Command },
		"on-primary": func(c *cli) []string { return c.OnPrimary.Command },
	} {
		if _, p, err := a.parse([]string{command, "--", "cat", name}); err != nil {
			t.Errorf("%s: %v", command, err)
		} else if got := arguments(p.cli); got[1] != name {
			t.Errorf("%s runs %q", command, got)
		}
	}
}
