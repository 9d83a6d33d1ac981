package sftp

import (
	"net"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// An SSH agent that never responds is reported as unusable and does not block the connection attempt.
func TestHungAgent(t *testing.T) {
	dir := t.TempDir()
	socket := filepath.Join(testenv.PublicDir(t), "agent")
	l, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	t.Setenv("HOME", dir)
	t.Setenv("SSH_AUTH_SOCK", socket)
	k, err := Options{Timeout: 10 * time.Millisecond}.loadKeys()
	if err != nil {
		t.Fatal(err)
	}
	defer k.close()
	if !strings.Contains(k.String(), "not usable: the agent") {
		t.Errorf("keys: %s", k)
	}
}
