package sftp_test

import (
	"errors"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/sftp"
	"github.com/lsnode/lsnode/archive/store/storetest"
	"github.com/lsnode/lsnode/testcluster/sshserver"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestConformance(t *testing.T) {
	server := serve(t, "internal-sftp")
	storetest.Run(t, func(t *testing.T) (first, second store.Store) {
		o := options(server, t.TempDir()+"/not/yet")
		return open(t, o), open(t, o)
	}, storetest.Options{Large: 3 << 20, Many: 150})
}

func TestAnchored(t *testing.T) {
	o := options(serve(t, "internal-sftp"), t.TempDir()+"/archive")
	o.Anchor = "anchor"
	storetest.RunAnchored(t, o.Path, open(t, o))
}

// serve starts an SSH server that runs command as its SFTP subsystem. It skips the test in the default tier, or if
// no SSH server is installed.
func serve(t *testing.T, command string) *sshserver.Server {
	t.Helper()
	testenv.Extended(t, "starts an SSH server")
	s, err := sshserver.Start(t.TempDir(), command)
	if errors.Is(err, sshserver.ErrMissing) {
		testenv.Missing(t, testenv.Tools, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
	return s
}

// options returns options for dir on server s, with a key and known_hosts file that work for it.
func options(s *sshserver.Server, dir string) sftp.Options {
	return sftp.Options{User: s.User(), Host: s.Address(), Path: dir, Key: s.KeyFile(), KnownHosts: s.KnownHostsFile()}
}

func open(t *testing.T, o sftp.Options) *sftp.Store {
	t.Helper()
	s, err := sftp.New(o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}
