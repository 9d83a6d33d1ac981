package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/proxy"
)

func TestExecHealth(t *testing.T) {
	proxies := []proxy.Route{{Listen: ":80", Target: "127.0.0.1:3000"}}
	for _, c := range []struct {
		cfg  Config
		want string // empty if the setting is invalid
	}{
		{Config{ExecHealth: "/up?deep=1", Proxies: proxies}, "http://127.0.0.1:3000/up?deep=1"},
		{Config{ExecHealth: "http://localhost:8000/up"}, "http://localhost:8000/up"},
		{Config{ExecHealth: "/up"}, ""},
		{Config{ExecHealth: "up", Proxies: proxies}, ""},
		{Config{ExecHealth: "/%zz", Proxies: proxies}, ""},
	} {
		if err := c.cfg.validateExecHealth(); (err != nil) != (c.want == "") || err == nil && c.cfg.HealthURL() != c.want {
			t.Errorf("%q: URL %q, error %v", c.cfg.ExecHealth, c.cfg.HealthURL(), err)
		}
	}
}

func TestPrepareExec(t *testing.T) {
	dir := t.TempDir()
	file := filepath.Join(dir, "env")
	if err := os.WriteFile(file, []byte("export A='b c'\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if env, err := (Config{Exec: "app", ExecDir: dir, ExecEnvFile: file}).PrepareExec(); err != nil || !slices.Equal(env, []string{"A=b c"}) {
		t.Errorf("got %q, %v", env, err)
	}
	// The service's new variables come first, so that the application's own file overrides them.
	update := Config{ExecPrimary: "jobs", ExecEnvFile: file, ExecEnvUpdate: filepath.Join(dir, "update")}
	for _, want := range [][]string{{"A=b c"}, {"A=$x", "A=b c"}} {
		if env, err := update.PrepareExec(); err != nil || !slices.Equal(env, want) {
			t.Errorf("got %q, %v; want %q", env, err, want)
		}
		if err := os.WriteFile(update.ExecEnvUpdate, []byte(`A="\$x"`), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, bad := range []Config{{ExecDir: file}, {ExecDir: file + "x"}, {ExecEnvFile: dir}, {ExecEnvFile: file + "x"}} {
		bad.Exec = "app"
		if _, err := bad.PrepareExec(); err == nil || !strings.Contains(err.Error(), "--exec-") {
			t.Errorf("%q %q: %v", bad.ExecDir, bad.ExecEnvFile, err)
		}
	}
}
