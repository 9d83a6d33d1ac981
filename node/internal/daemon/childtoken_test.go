package daemon

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/node/config"
)

func TestChildrenGetTheTokenFileInsteadOfTheToken(t *testing.T) {
	token := config.NewToken()
	t.Setenv("LSNODE_TOKEN", token)
	dir := t.TempDir()
	path := filepath.Join(dir, "app.db")
	dbtest.CreateTable(t, path)
	report := func(child string) string {
		return `echo "${LSNODE_TOKEN-unset} $(cat "$LSNODE_TOKEN_FILE")" > ` + filepath.Join(dir, child)
	}
	r := start(t, Config{Name: "n1", DataDir: filepath.Join(dir, "data"), Databases: []Database{{Name: "app", Path: path}},
		Embedded: true, Token: token, Hooks: config.Hooks{OnPromote: report("hook")},
		Exec: report("application") + "; exec sleep 600", ExecPrimary: report("worker") + "; exec sleep 600"})
	for _, child := range []string{"application", "worker", "hook"} {
		var text []byte
		r.waitFor("the report of the "+child, func() bool {
			text, _ = os.ReadFile(filepath.Join(dir, child))
			return strings.HasSuffix(string(text), "\n")
		})
		if want := "unset " + token + "\n"; string(text) != want {
			t.Errorf("the %s's variable and file have %q, want %q", child, text, want)
		}
	}
}
