package deploy

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestHostsScriptCopiesNoLinkedFileAsToken(t *testing.T) {
	t.Parallel()
	if os.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "only root can give the data directory to another user")
	}
	h := newHosts(t)
	argv := []string{"--user", "root", "--db", "/opt/app/app.db", names[0]}
	h.mustRun(argv...)
	data := filepath.Join(h.dir, names[0], "lib", "lsnode")
	token := filepath.Join(data, "cluster.token")
	testenv.Must(t, errors.Join(os.Remove(token), os.Symlink("/etc/lsnode/cluster.token", token), os.Chown(data, 65534, -1)))
	if output, err := h.run("", argv...); err == nil || !strings.Contains(output, "is a link to another user's file") {
		t.Errorf("hosts.sh returned %v:\n%s", err, output)
	}
}
