package main

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	setupPage   = "docs/reference/setup.md"
	dropIns     = "/etc/systemd/system/lsnode.service.d"
	plainDropIn = dropIns + "/00-plain-service.conf"
	// copiedLines are the lines of the probe's unit that the manual's table moves to a drop-in of lsnode.
	copiedLines = "[Service]\nRuntimeDirectory=site\nSupplementaryGroups=mail\nLimitNPROC=3000\n"
)

// comparison takes testdata/server/probe.sh from its own unit through the README's steps.
type comparison struct {
	*reader
	want map[string]string // the probe's report in its own unit
}

// An application under --exec has the conditions of its own unit, apart from the differences that the manual lists.
func TestServersPlainService(t *testing.T) {
	for _, suite := range []string{"bookworm", "trixie"} {
		t.Run(suite, func(t *testing.T) {
			files := prepareLabsOn(t, suite, "postfix", "iputils-ping", "sudo", "bubblewrap")
			t.Parallel()
			c := &comparison{reader: newReader(t, files)}
			c.growFromOwnUnit()
			c.compareHosts("after the README's steps")
			for _, h := range c.hosts {
				h.shutDown()
				h.boot()
				h.await("lsnode health")
			}
			c.compareHosts("after a reboot")
			for _, h := range c.hosts {
				h.do("lsnode setup | grep -x unchanged")
			}
			c.compareHosts("after a setup without flags")
		})
	}
}

// growFromOwnUnit records the probe's report on a server without lsnode, and then adds lsnode and two more hosts.
func (c *comparison) growFromOwnUnit() {
	first := c.provisionProbe()
	first.do(createDatabase + "; chmod 600 /srv/app/app.db")
	first.startApplication()
	c.want = first.probeReport()
	if slices.Contains(slices.Collect(maps.Values(c.want)), "fails") {
		c.t.Fatalf("the probe fails in its own unit: %q", c.want)
	}
	first.do(c.backUp)
	c.token = first.do(readToken)

	forProbe := strings.NewReplacer("'exec python3 -I site.py'", "'sh probe.sh' --writable /var/lib/site")
	first.do("rm /srv/app/report /tmp/written")
	first.do(forProbe.Replace(c.checkFlags + "\n" + c.prepare))
	c.compare(first, "as the only host")
	c.join(c.provisionProbe())
	c.provisionProbe()
	c.runHostsScript()
	c.primaryOnly, c.entrance = true, first.address
}

// provisionProbe boots a host with the probe's unit, and copies that unit's settings as the manual says.
func (c *comparison) provisionProbe() *host {
	h := c.provision(currentPackage)
	variable := "BWRAP_PREFIX=" + manual(c.t, setupPage, "`exec (setpriv .*?) COMMAND`")
	h.do(`install -d -o app /home/app; setcap cap_net_raw+ep /usr/bin/ping; mkdir -p /etc/systemd/system/site.service.d ` + dropIns)
	h.write("/etc/sudoers.d/app", "app ALL=(ALL) NOPASSWD: ALL")
	h.write("/etc/systemd/system/site.service.d/probe.conf", copiedLines+
		"ExecStart=\nExecStart=/bin/sh probe.sh\nWorkingDirectory=/opt/test\nStateDirectory=site\nEnvironment='"+variable+"'")
	h.write(dropIns+"/override.conf", copiedLines)
	h.write("credentials", credentials+"\nSTATE_DIRECTORY=/var/lib/site\n"+variable)
	return h
}

// runHostsScript runs hosts.sh for all hosts, without flags. It enters their namespaces instead of using SSH.
func (s *site) runHostsScript() {
	script, addresses := "", ""
	for _, h := range s.hosts {
		script += fmt.Sprintf("[ $1 != %s ] || exec nsenter -t %s -m -u -i -n -p -r -w sh -c \"$2\"\n", h.address, h.init)
		addresses += " " + h.address
	}
	enter := filepath.Join(s.t.TempDir(), "enter")
	must(s.t, os.WriteFile(enter, []byte(script), 0o644))
	s.do("SSH='sh " + enter + "' sh " + s.current + "/hosts.sh" + addresses)
}

// probeReport waits for the probe's report.
func (h *host) probeReport() map[string]string {
	h.await("test -e /srv/app/report")
	text, err := h.try("cat /srv/app/report; echo shared tmp=$(ls /tmp/written)")
	must(h.lab.t, err)
	report := map[string]string{}
	for line := range strings.SplitSeq(text, "\n") {
		name, value, _ := strings.Cut(line, "=")
		report[name] = value
	}
	return report
}

// compareHosts starts the probe on each host in turn, with the README's drill.
func (c *comparison) compareHosts(when string) {
	c.expectWorking()
	for _, h := range append(c.others(c.primary), c.primary) {
		h.await(hasThreeVoters)
		h.do("rm -f /srv/app/report /srv/app/privileged-port /tmp/written; lsnode drill --switchover --yes --to " + h.name)
		if got := c.primary.do("cat /srv/app/signals"); got != "TERM" {
			c.t.Errorf("%s %s: the probe was stopped with %q, want one TERM", c.primary.name, when, got)
		}
		c.compare(h, when)
		c.expectWorking()
	}
}

// compare checks the probe's report on a host, and that the node itself keeps its umask.
func (c *comparison) compare(h *host, when string) {
	listed := manual(c.t, setupPage, `(?s)\n### Remaining differences\n(.*?)\n#`)
	family := regexp.MustCompile(`_.*`)
	got := h.probeReport()
	names := maps.Clone(got)
	maps.Copy(names, c.want)
	for _, name := range slices.Sorted(maps.Keys(names)) {
		stated := strings.Contains(listed, "`"+name+"`") || strings.Contains(listed, "`"+family.ReplaceAllString(name, "_*")+"`")
		if got[name] != c.want[name] && !stated {
			c.t.Errorf("%s %s: %s is %q, but %q in the probe's own unit", h.name, when, name, got[name], c.want[name])
		}
	}
	if c.t.Failed() {
		c.t.FailNow()
	}
	h.do("test -e /srv/app/privileged-port; grep 'Umask:.0027' /proc/$(systemctl show -P MainPID lsnode)/status")
}
