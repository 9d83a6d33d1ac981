package compose

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

const debianKeyring = "/usr/share/keyrings/debian-archive-keyring.gpg"

// aptConfig confines apt to one directory. It keeps this machine's network settings, but not its hooks.
const aptConfig = `
Dir::State "%[1]s";
Dir::State::status "/dev/null";
Dir::Cache "%[1]s";
Dir::Etc::sourcelist "%[1]s/sources.list";
Dir::Etc::sourceparts "-";
#clear APT::Update;
`

// unpackDebian unpacks packages of Debian 13 into dir, without their dependencies. It installs nothing on this machine.
func (e engine) unpackDebian(dir string, packages ...string) {
	e.t.Helper()
	testenv.Tool(e.t, "apt-get", "dpkg-deb")
	if _, err := os.Stat(debianKeyring); err != nil {
		testenv.Missing(e.t, testenv.Tools, "needs debian-archive-keyring: %v", err)
	}
	state := e.t.TempDir()
	writeFile(e.t, filepath.Join(state, "apt.conf"), fmt.Sprintf(aptConfig, state))
	writeFile(e.t, filepath.Join(state, "sources.list"),
		"deb [target=Packages signed-by="+debianKeyring+"] http://deb.debian.org/debian trixie main\n")
	apt := []string{"apt-get", "--config-file", "apt.conf"}
	build(e.t, e.ctx, state, nil, slices.Concat(apt, []string{"update", "--error-on=any"})...)
	build(e.t, e.ctx, state, nil, slices.Concat(apt, []string{"download"}, packages)...)
	build(e.t, e.ctx, state, nil, "sh", "-ec", `for deb in *.deb; do dpkg-deb --extract "$deb" "$0"; done`, dir)
}
