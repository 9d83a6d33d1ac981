//go:build linux && cgo

package setup

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/owner"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/internal/sys/systemd"
)

// If the object store rejects the credentials, the error of ProbeArchive says so and quotes the store's error
// code.
func TestSetupProbesArchive(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, "<Error><Code>SignatureDoesNotMatch</Code></Error>", http.StatusForbidden)
	}))
	defer server.Close()
	t.Setenv("AWS_ACCESS_KEY_ID", "id")
	t.Setenv("AWS_SECRET_ACCESS_KEY", "wrong")
	t.Setenv("AWS_EC2_METADATA_DISABLED", "true")
	_, err := ProbeArchive(t.Context(), "s3://bucket/app?region=r&path-style=true&endpoint="+server.URL, "")
	if err == nil || !strings.Contains(err.Error(), "rejected the credentials") || !strings.Contains(err.Error(), "SignatureDoesNotMatch") {
		t.Errorf("got %v", err)
	}
}

// Setup rejects a token that does not fit the backups in an archive, before any host is changed.
func TestSetupChecksArchiveOwner(t *testing.T) {
	t.Parallel()
	dir, token := t.TempDir(), secure.NewToken()
	url := "file://" + dir
	if err := checkOwner(t.Context(), url, token.Reveal()); err != nil {
		t.Errorf("an empty archive: %v", err)
	}
	st, err := open.Open(t.Context(), url, open.Options{})
	if err == nil {
		err = errors.Join(owner.Claim(t.Context(), st, "lost", token.ArchiveKey()),
			st.Put(t.Context(), "app/backup", store.Bytes([]byte("x")), nil))
	}
	if err != nil {
		t.Fatal(err)
	}
	if _, err := ProbeArchive(t.Context(), url, token.Reveal()); err != nil {
		t.Errorf("the owner's token: %v", err)
	}
	if _, err := ProbeArchive(t.Context(), url, secure.NewToken().Reveal()); err == nil || !strings.Contains(err.Error(), "--adopt-archive") {
		t.Errorf("another token: %v", err)
	}
}

// On NFS with root_squash, the service's user can read the archive, but root cannot.
func TestSetupAcceptsArchiveThatRootCannotRead(t *testing.T) {
	t.Parallel()
	const variable, nobody = "LSNODE_TEST_ARCHIVE", 65534
	if dir := os.Getenv(variable); dir != "" {
		s := resolved(t, "", "", Request{})
		if _, err := s.probeAs(t.Context(), systemd.FutureUser("app"), "file://"+dir, ""); err != nil {
			t.Fatal(err)
		}
		return
	}
	dir := t.TempDir()
	if _, err := exec.LookPath("setpriv"); err != nil || os.Getuid() != 0 || os.Chown(dir, nobody, nobody) != nil {
		t.Skip("requires root and setpriv")
	}
	if err := errors.Join(os.Chmod(dir, 0o700), os.Chmod(filepath.Dir(dir), 0o755)); err != nil {
		t.Fatal(err)
	}
	if !systemd.FutureUser("app").CanAccess("-r", dir) {
		t.Skip("other users cannot enter the temporary directory")
	}
	cmd := exec.CommandContext(t.Context(), "setpriv", "--inh-caps=-all", "--bounding-set=-dac_override,-dac_read_search",
		os.Args[0], "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), variable+"="+dir)
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// A member tests an inherited archive when its credentials change, but not in a deploy.
func TestDeployDoesNotTestInheritedArchive(t *testing.T) {
	t.Parallel()
	const installed = "AWS_ACCESS_KEY_ID=old\n"
	for variable, want := range map[string]bool{"AWS_ACCESS_KEY_ID=new": true, "RELEASE=2": false} {
		s := resolved(t, "", installed, Request{Environment: []string{variable}})
		s.installed.member = true
		if got := s.affectsArchive(servicePlan{changed: []string{"exec-dir", "environment"}}); got != want {
			t.Errorf("%s: got %t", variable, got)
		}
	}
}
