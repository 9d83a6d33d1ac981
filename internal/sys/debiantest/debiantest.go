// Package debiantest provides tests with programs from Debian 13, whichever system they run on.
package debiantest

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

const keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"

// aptConfig confines apt to one directory. It keeps this machine's network settings, but not its hooks.
const aptConfig = `
Dir::State "%[1]s";
Dir::State::status "/dev/null";
Dir::Cache "%[1]s";
Dir::Etc::sourcelist "%[1]s/sources.list";
Dir::Etc::sourceparts "-";
#clear APT::Update;
`

// Unpack downloads packages and unpacks them into dir, without their dependencies. It installs nothing on this machine.
func Unpack(t *testing.T, dir string, packages ...string) {
	t.Helper()
	testenv.Tool(t, "apt-get", "dpkg-deb")
	if _, err := os.Stat(keyring); err != nil {
		testenv.Missing(t, testenv.Tools, "needs debian-archive-keyring: %v", err)
	}
	state := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(state, "apt.conf"), fmt.Appendf(nil, aptConfig, state), 0o644))
	testenv.Must(t, os.WriteFile(filepath.Join(state, "sources.list"),
		[]byte("deb [target=Packages signed-by="+keyring+"] http://deb.debian.org/debian trixie main\n"), 0o644))
	for _, argv := range [][]string{
		{"apt-get", "--config-file", "apt.conf", "update", "--error-on=any"},
		append([]string{"apt-get", "--config-file", "apt.conf", "download"}, packages...),
		{"sh", "-ec", `for deb in *.deb; do dpkg-deb --extract "$deb" "$0"; done`, dir},
	} {
		cmd := exec.CommandContext(t.Context(), argv[0], argv[1:]...)
		cmd.Dir = state
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%s: %v: %s", strings.Join(argv, " "), err, out)
		}
	}
}

// SQLiteShell returns a directory for PATH whose sqlite3 runs Debian 13's shell, with that release's libraries.
func SQLiteShell(t *testing.T) (dir string) {
	t.Helper()
	dir = t.TempDir()
	Unpack(t, dir, "sqlite3", "libsqlite3-0", "libc6", "libreadline8t64", "libtinfo6", "zlib1g")
	const wrapper = `#!/bin/sh
for loader in "${0%/*}"/usr/lib/*/ld-linux*; do
	exec "$loader" --library-path "${loader%/*}" "${0%/*}/usr/bin/sqlite3" "$@"
done
`
	// A child that another test forks could inherit a descriptor of this process, and so keep the script busy.
	write := exec.CommandContext(t.Context(), "install", "/dev/stdin", filepath.Join(dir, "sqlite3"))
	write.Stdin = strings.NewReader(wrapper)
	testenv.Must(t, write.Run())
	return dir
}
