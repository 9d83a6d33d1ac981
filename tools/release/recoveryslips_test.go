package main

import (
	"fmt"
	"slices"
	"strings"
)

const inheritSite = "lsnode setup --inherit " + exportedFile

// exportSite returns a new exported file of a host.
func (o *operator) exportSite(h *host) string {
	h.do(exportCommand(o.t))
	return h.read(exportedFile)
}

// expectRefusedSlip runs a mistaken command, which must fail with all the given advice.
func (o *operator) expectRefusedSlip(h *host, command string, advice ...string) {
	o.t.Helper()
	out, err := h.try(command)
	o.t.Logf("%s# %s\n%s", h.name, command, out)
	if err == nil {
		o.t.Fatalf("%s succeeds on %s, want a refusal", command, h.name)
	}
	for _, want := range advice {
		if !strings.Contains(out, want) {
			o.t.Fatalf("the refusal lacks %q", want)
		}
	}
}

// useOutdatedFile adds a host and then recovers the site, both from a file that predates a second database. The
// application must find that database at its path on each new host.
func (o *operator) useOutdatedFile() {
	file := o.exportSite(o.anyHost())
	name := fmt.Sprint("orders", o.confirmed)
	path := "/srv/app/" + name + ".db"
	flag := " --db " + name + "=" + path
	hasOrders := "runuser -u app -- sqlite3 -readonly " + path + " 'SELECT n FROM orders' | grep -x 40"

	o.primary.do("runuser -u app -- sqlite3 " + path + " 'CREATE TABLE orders (n); INSERT INTO orders VALUES (40)'")
	o.primary.do("lsnode register " + name + "=" + path + "; lsnode sync " + name + " --archived")
	for _, h := range append(o.others(o.primary), o.primary) {
		h.do("lsnode setup" + flag + awaitSetup)
		h.await(hasOrders)
	}
	o.expectWorking()

	if len(o.hosts) < maxHosts {
		h := o.provision(currentPackage)
		h.write(exportedFile, file)
		o.setUpNewHost(h, inheritSite+" --peers "+pick(o.random, o.others(h)).address)
		h.do(hasOrders)
		o.expectWorking()
	}

	h := o.loseAllHosts()
	h.write(exportedFile, file)
	recovery := inheritSite + " --archive " + archiveURL("site")
	o.expectRefusedSlip(h, recovery+" --await", "--db "+name+"=", "--skip-database "+name)
	h.do("! systemctl is-active lsnode && test ! -e " + path)
	o.setUpNewHost(h, recovery+flag)
	h.do(hasOrders)
	h.do("lsnode unregister " + name) // the other procedures know only one database
}

// returnOldHosts recovers the site while its hosts are only switched off. They return, and the operator tries to add one
// of them to the recovered cluster, and a new host to them. The manual's steps then add one, and the rest are given up.
func (o *operator) returnOldHosts() {
	old := slices.Clone(o.hosts)
	var oldSettings string
	for _, h := range old {
		oldSettings += h.read("/etc/lsnode/lsnode.yml")
		h.cutPower()
	}
	recovered := o.provision(currentPackage)
	o.hosts = []*host{recovered}
	o.mode |= 0o640 // the archive records no mode, so the unit's umask applies
	o.setUpNewHost(recovered, o.setupWithArchive("site")+withToken)
	o.expectWorking()
	file := o.exportSite(recovered)

	o.hosts = append(o.hosts, old...)
	// A node without a leader asks its peers, and stops if the recovered cluster responds first.
	reusesPeerAddress := strings.Contains(oldSettings, "- "+recovered.address)
	if reusesPeerAddress {
		recovered.do("systemctl stop lsnode")
	}
	for _, h := range old {
		h.boot()
	}
	if reusesPeerAddress {
		for _, h := range old {
			h.await("lsnode health")
		}
		recovered.do("systemctl start lsnode")
		recovered.await("lsnode health")
	}
	returned := pick(o.random, old)
	returned.await("lsnode health --cluster 2>&1 | grep 'a recovery has replaced'")
	returned.write(exportedFile, file)
	advice := []string{"--peers " + recovered.address, "Take an archive back"}
	o.expectRefusedSlip(returned, inheritSite+" --peers "+recovered.address+" --await", advice...)
	if len(o.hosts) < maxHosts {
		h := o.provision(currentPackage)
		h.write(exportedFile, file)
		o.expectRefusedSlip(h, inheritSite+" --peers "+returned.address+" --await", advice...)
		o.discard(h)
	}

	o.discard(slices.DeleteFunc(old, func(h *host) bool { return h == returned })...)
	steps := filledBlocks(o.t, "docs/reference/recovery.md", "If the old hosts return", 1, "FIRST-HOST", recovered.address)[0]
	returned.do("systemctl stop site; rm -rf /root/before-recovery\n" + steps)
	returned.startApplication()
}
