package sftp_test

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// loggedRequest matches an fsync or a rename in the log of OpenSSH's sftp-server.
var loggedRequest = regexp.MustCompile(`(fsync|rename)(?: old)? "([^"]+)"(?: new "([^"]+)")?`)

// Put flushes an object's content before renaming it into place, and its directory afterwards.
func TestPutFlushesContentAndDirectory(t *testing.T) {
	const sftpServer = "/usr/lib/openssh/sftp-server"
	if _, err := os.Stat(sftpServer); err != nil {
		testenv.Missing(t, testenv.Tools, "%v", err)
	}
	root, log := t.TempDir(), filepath.Join(t.TempDir(), "log")
	s := open(t, options(serve(t, sftpServer+" -e -l VERBOSE 2>>"+log), root))
	if err := s.Put(t.Context(), "a/b", store.Bytes([]byte("x")), nil); err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(log)
	if err != nil {
		t.Fatal(err)
	}
	requests := loggedRequest.FindAllStringSubmatch(string(text), -1)
	install := slices.IndexFunc(requests, func(r []string) bool { return r[3] == filepath.Join(root, "a/b") })
	if install < 0 {
		t.Fatalf("no rename creates the object:\n%s", text)
	}
	// The content moves between staging directories, so compare only the last element of each path.
	flushes := func(path string) func([]string) bool {
		return func(r []string) bool { return r[1] == "fsync" && filepath.Base(r[2]) == filepath.Base(path) }
	}
	if !slices.ContainsFunc(requests[:install], flushes(requests[install][2])) {
		t.Errorf("the content is not flushed before its rename:\n%s", text)
	}
	if !slices.ContainsFunc(requests[install:], flushes("a")) {
		t.Errorf("the directory is not flushed after the rename:\n%s", text)
	}
}
