package daemon

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/cluster/identity"
	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// After a run as root, a run as another user fails with an error that suggests a chown command for the data
// directory.
func TestRunSuggestsChown(t *testing.T) {
	const env = "TEST_DATA_DIR_OF_ROOT"
	if dir := os.Getenv(env); dir != "" { // true in the child process that this test starts as another user
		err := Run(t.Context(), Config{Name: "n1", DataDir: dir, Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0"})
		if err == nil || !strings.Contains(err.Error(), "chown -R ") || !strings.HasSuffix(err.Error(), dir) {
			t.Fatalf("run: %v", err)
		}
		return
	}
	if os.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "changing the user needs root")
	}
	t.Parallel()
	dir := testenv.PublicDir(t)
	testenv.Must(t, os.Chmod("/proc/self/exe", 0o755)) // The linker applies the umask.
	n1, _ := startPrimary(t, dir)
	n1.stop()
	child := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^TestRunSuggestsChown$")
	child.Env, child.Dir = append(os.Environ(), env+"="+filepath.Join(dir, "n1")), dir
	child.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if out, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}

// A user who cannot open the database creates no cluster, so the right user can start afresh.
func TestRunFailsWithoutAccessToDatabase(t *testing.T) {
	const env = "TEST_DIR_OF_PRIVATE_DATABASE"
	if dir := os.Getenv(env); dir != "" { // true in the child process that this test starts as another user
		ctx, cancel := context.WithTimeout(t.Context(), dbtest.Soon)
		defer cancel()
		data := filepath.Join(dir, "home", "data")
		err := Run(ctx, Config{Name: "n1", DataDir: data, Listen: "127.0.0.1:0", HTTP: "127.0.0.1:0",
			Databases: []Database{{Path: filepath.Join(dir, "app.db")}}})
		if cluster, _ := identity.ClusterOf(data); err == nil || !strings.Contains(err.Error(), "access is denied") || cluster != "" {
			t.Fatalf("run: %v; cluster %q", err, cluster)
		}
		return
	}
	if os.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "changing the user needs root")
	}
	t.Parallel()
	dir := testenv.PublicDir(t)
	testenv.Must(t, os.Chmod("/proc/self/exe", 0o755)) // The linker applies the umask.
	dbtest.CreateTable(t, filepath.Join(dir, "app.db"))
	testenv.Must(t, os.Mkdir(filepath.Join(dir, "home"), 0o700))
	testenv.Must(t, os.Chown(filepath.Join(dir, "home"), 65534, 65534))
	child := exec.CommandContext(t.Context(), "/proc/self/exe", "-test.run=^TestRunFailsWithoutAccessToDatabase$")
	child.Env, child.Dir = append(os.Environ(), env+"="+dir), dir
	child.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if out, err := child.CombinedOutput(); err != nil {
		t.Errorf("%v: %s", err, out)
	}
}
