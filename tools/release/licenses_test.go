package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
)

func TestReleaseRequiresTheLicenseOfGlibc(t *testing.T) {
	dir := t.TempDir()
	must(t, os.WriteFile(filepath.Join(dir, "LICENSES"), []byte("==== Go: LICENSE\n"), 0o644))
	if err := checkSystemLicenses(dir); err == nil || !strings.Contains(err.Error(), "glibc") {
		t.Errorf("checkSystemLicenses() = %v, want an error about glibc", err)
	}
}

func TestPackageAndImageCarryTheLicenses(t *testing.T) {
	long(t)
	const doc = "usr/share/doc/lsnode"
	dist, unpacked := packaged(t, "v1.0.0"), t.TempDir()
	command(t, "dpkg-deb", "--extract", filepath.Join(dist, "lsnode_1.0.0_"+runtime.GOARCH+".deb"), unpacked)
	must(t, checkSystemLicenses(filepath.Join(unpacked, doc)))

	if exec.CommandContext(t.Context(), "docker", "info").Run() != nil {
		t.Skip("the image requires Docker")
	}
	r := &release{dir: t.TempDir()}
	must(t, r.image())
	context := filepath.Join(r.dir, "image")
	must(t, os.CopyFS(filepath.Join(context, "texts"), os.DirFS(filepath.Join(dist, "image", "texts"))))
	must(t, os.CopyFS(filepath.Join(context, runtime.GOARCH), os.DirFS(filepath.Join(unpacked, "usr", "bin"))))
	name := fmt.Sprint("lsnode-licenses-", os.Getpid())
	command(t, "docker", "build", "-t", name, "--build-arg", "TARGETARCH="+runtime.GOARCH, "-f", "../../deploy/release.Dockerfile", context)
	defer command(t, "docker", "rmi", name)
	command(t, "docker", "create", "--name", name, name)
	defer command(t, "docker", "rm", name)
	copied := filepath.Join(r.dir, "doc")
	command(t, "docker", "cp", name+":/"+doc, copied)
	must(t, checkSystemLicenses(copied))
	_, err := os.Stat(filepath.Join(copied, "LICENSE"))
	must(t, err)
}
