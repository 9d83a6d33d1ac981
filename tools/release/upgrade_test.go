package main

import (
	"testing"
)

// Upgrades, downgrades and reinstallations ask no question and keep the settings, and the restarted node archives.
func TestPackageKeepsSettings(t *testing.T) {
	files := prepareLabs(t)
	for _, manager := range []struct{ format, install, remove, purge string }{
		{"deb", "dpkg -i", "dpkg --remove", "dpkg --purge"},
		// On Debian, rpm knows of no installed dependency.
		{"rpm", "rpm -U --nodeps --oldpackage --replacepkgs", "rpm -e", "rpm -e"},
	} {
		for _, first := range []string{oldestPackage, previousPackage, currentPackage} {
			t.Run(manager.format+"/"+first, func(t *testing.T) {
				t.Parallel()
				h := newLab(t, files).newHost(1, t.TempDir())
				install := func(name string) { h.do(manager.install + " " + h.packageDir(name) + "/*." + manager.format) }
				const (
					process = "systemctl show -P InvocationID lsnode"
					works   = `cmp settings /etc/lsnode/lsnode.yml; lsnode setup --await
						stat -c %G:%a /etc/lsnode/lsnode.yml | grep -x app:640
						lsnode sql app 'INSERT INTO notes DEFAULT VALUES'; lsnode sync app --archived`
				)
				h.do("sh /opt/test/provision.sh false; " + createDatabase)
				install(first)
				h.do(`lsnode config check /etc/lsnode/lsnode.yml
					lsnode setup --user app --db app=/srv/app/app.db --archive file:///mnt/backup; lsnode setup --await
					cp /etc/lsnode/lsnode.yml settings; chgrp app /etc/lsnode/lsnode.yml; chmod 640 /etc/lsnode/lsnode.yml`)
				for _, next := range []string{currentPackage, previousPackage, currentPackage} {
					before := h.do(process)
					install(next)
					if next != first && h.do(process) == before {
						t.Errorf("installing %s did not restart the node", next)
					}
					h.do(works)
				}
				h.do("cd /usr/share/doc/lsnode; runuser -u app -- wc README.md docs/archive.md docs/reference/recovery.md deploy/alerts.yml")
				h.do(manager.remove + " lsnode")
				install(currentPackage)
				h.do("systemctl enable --now lsnode; " + works)
				h.do("systemctl stop lsnode; rm -r /var/lib/lsnode; " + manager.purge + " lsnode; ! ls /etc/lsnode")
			})
		}
	}
}
