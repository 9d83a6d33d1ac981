//go:build linux && cgo

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestAsAppUsesTheInstalledApplication(t *testing.T) {
	t.Parallel()
	dir := testenv.PublicDir(t)
	path := func(name string) string { return filepath.Join(dir, name) }
	a := &app{ctx: t.Context(), settings: &settings{environ: []string{"TERM=vt100", "FROM_CALLER=1"}}, installed: installation{
		config:      writeFile(t, path("lsnode.yml"), "exec-dir: "+dir+"\nexec-env-file: "+path(".env")+"\n"),
		environment: writeFile(t, path("environment"), "A=service\nB=service\n"), dropIns: dir}}
	expectError := func(want string) {
		t.Helper()
		if _, err := a.installedApplication(); err == nil || !strings.Contains(err.Error(), want) {
			t.Fatalf("the error is %v, want %q", err, want)
		}
	}
	if os.Geteuid() != 0 {
		expectError("requires root")
		testenv.Missing(t, testenv.Root, "only root can change the user")
	}
	expectError("runs no application")

	writeFile(t, path("environment"), "A=service\nB=service\nLSNODE_EXEC=serve\nPATH="+dir+":/usr/bin:/bin\n")
	writeFile(t, path("user.conf"), "[Service]\nUser=nobody\nGroup=daemon\nSupplementaryGroups=bin\nSupplementaryGroups=\nSupplementaryGroups=root\n")
	writeFile(t, path("override.conf"), "[Service]\nUMask=007\nEnvironment=A=overruled C=drop-in\n")
	writeFile(t, path(".env"), "B='own value'\n")
	expectError("as user nobody") // only root can read the file

	writeFile(t, path("report"), "#!/bin/sh\necho $(id -un) $(id -Gn) $PWD $USER $TERM $A $B $C $(umask) \"[$FROM_CALLER]\" \"$1\"\n")
	testenv.Must(t, os.Chmod(path(".env"), 0o644))
	testenv.Must(t, os.Chmod(path("report"), 0o755))
	application, err := a.installedApplication()
	testenv.Must(t, err)
	var out []byte
	testenv.Succeeds(t, "the command runs", func() (err error) { // a concurrent fork may still hold the script open for writing
		out, err = application.command([]string{"report", "$A  *"}, syscall.SysProcAttr{}).CombinedOutput()
		return err
	})
	if want := "nobody daemon root " + dir + " nobody vt100 service own value drop-in 0007 [] $A  *\n"; string(out) != want {
		t.Errorf("the command printed %q, want %q", out, want)
	}
}
