package cli

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"github.com/lsnode/lsnode/archive/archivetest"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/testcluster/sshserver"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// An archive written over SFTP can be restored over SFTP, and directly from the server's directory.
func TestRestoreOverSFTP(t *testing.T) {
	t.Parallel()
	testenv.Extended(t, "starts an SSH server")
	server, err := sshserver.Start(t.TempDir(), "internal-sftp")
	if errors.Is(err, sshserver.ErrMissing) {
		testenv.Missing(t, testenv.Tools, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	defer func() {
		if err := server.Close(); err != nil {
			t.Error(err)
		}
	}()
	top := filepath.Join(t.TempDir(), "archive")
	st, err := open.Open(t.Context(), server.URL(top), open.Options{})
	if err != nil {
		t.Fatal(err)
	}
	w := archivetest.Build(t, st, "app", "epoch 1\nsnapshot 1\nraw 2-3 4-7")
	for _, url := range []string{server.URL(top + "/app"), "file://" + top + "/app"} {
		path := filepath.Join(t.TempDir(), "out.db")
		if o := call(t, nil, nil, "restore", url, "-o", path); o.code != 0 {
			t.Errorf("restore %s: %s%s", url, o.out, o.err)
		} else if b, err := os.ReadFile(path); err != nil || !bytes.Equal(b, w.At(1, 7)) {
			t.Errorf("restore %s: not the database: %v", url, err)
		}
	}
}
