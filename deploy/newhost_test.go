package deploy

import "testing"

func TestNewHostScriptPacksTheDataDirectoriesModesWithoutTheirFiles(t *testing.T) {
	runTool(t, ".", "", "sh", "-euxc", `
		sed -e "s,=/srv/app,=$1/data," -e "s,^/opt/app,$1/code," -e '\,^/etc/,d' -e '/lsnode setup/d' \
			../docs/examples/new-host.sh >"$1/new-host.sh"
		cd "$1"
		mkdir -m 750 code data
		mkdir -m 710 data/uploads
		touch data/app.db data/uploads/.stfolder
		sh new-host.sh pack
		rm -r data
		mkdir -m 755 data data/uploads
		tar -xpPf files.tar
		test "$(stat -c %a data)" = 750
		test "$(stat -c %a data/uploads)" = 710
		test -z "$(find data -type f)"`, "sh", t.TempDir())
}
