package main

import (
	"math/rand/v2"
	"strings"
)

const (
	awaitSetup = "; lsnode setup --await"
	withToken  = " --token-file cluster.token"
	readToken  = "cat /var/lib/lsnode/cluster.token"
	killNode   = "systemctl kill --kill-whom=main --signal=KILL lsnode"

	hasThreeVoters = `[ "$(lsnode status --json | grep -c '"voter": true')" -ge 3 ]`
)

// operator administers a site with the manual's commands.
type operator struct {
	*site
	random *rand.Rand
}

// procedure is one step of a scenario. It must leave a working site, so a slip includes its correction.
type procedure struct {
	name     string
	weight   int
	possible bool
	run      func(*operator)
}

func (o *operator) procedures() []procedure {
	n := len(o.hosts)
	room := n < maxHosts
	return []procedure{
		{"add a host", 8, n < 3, (*operator).addHost},
		{"join as root", 1, room, (*operator).joinAsRoot},
		{"remove a host", 1, n > 1, func(o *operator) { o.retire(o.anyHost()) }},
		{"replace a running host", 1, room, (*operator).replaceRunningHost},
		{"replace a dead host", 2, n > 2, (*operator).replaceDeadHost},
		{"switch over", 3, n > 1, func(o *operator) { o.promote(o.anyHost()) }},
		{"kill lsnode", 2, true, func(o *operator) { o.anyHost().do(killNode) }},
		{"reboot a host", 3, true, func(o *operator) { o.reboot(o.anyHost()) }},
		{"reboot all hosts", 1, n > 1, func(o *operator) { o.reboot(o.hosts...) }},
		{"downgrade and upgrade", 2, true, (*operator).downgradeAndUpgrade},
		{"repeat setup", 3, true, (*operator).repeatSetup},
		{"mount the volume late", 4, o.volumes, (*operator).mountLate},
		{"replace the directory", 2, !o.volumes, (*operator).replaceDirectory},
		{"replace the file", 2, n == 1, (*operator).replaceFile},
		{"lose the file", 1, true, (*operator).loseFile},
		{"recover with one host", 1, n > 2, (*operator).recoverWithOneHost},
		{"recover from the archive", 1, true, (*operator).recoverFromArchive},
		{"slip: no peers", 1, n < 3, (*operator).forgetPeers},
		{"slip: wrong credentials", 1, n < 3, (*operator).mistypeCredentials},
		{"slip: no polkit rule", 1, n > 1, (*operator).forgetPolkitRule},
		{"slip: user root", 1, true, (*operator).setUpAsRoot},
		{"slip: wrong archive", 1, true, (*operator).mistypeArchive},
		{"slip: outdated file", 1, true, (*operator).useOutdatedFile},
		{"slip: old hosts return", 1, room, (*operator).returnOldHosts},
	}
}

func (o *operator) anyHost() *host { return pick(o.random, o.hosts) }

func (o *operator) coin() bool { return o.random.IntN(2) == 0 }

// setup returns the part of the setup command that all hosts share.
func (o *operator) setup() string {
	return "lsnode setup --user app --db app=/srv/app/app.db --env credentials" + o.flags
}

func (o *operator) setupWithArchive(prefix string) string {
	return o.setup() + " --archive " + archiveURL(prefix)
}

// peers returns the flags with which h joins the other hosts.
func (o *operator) peers(h *host) string {
	return " --peers " + pick(o.random, o.others(h)).address + withToken
}

// setUpFirstServer installs lsnode beside the running application, sometimes by way of an earlier package.
func (o *operator) setUpFirstServer() {
	name := pick(o.random, []string{oldestPackage, previousPackage, currentPackage, currentPackage})
	h := o.provisionFirst(name)
	h.do(o.setupWithArchive("site") + awaitSetup)
	o.token = h.do(readToken)
	if name != currentPackage {
		h.install(currentPackage)
	}
}

// setUpNewHost runs a setup command on a host whose application may already have created an empty file.
func (o *operator) setUpNewHost(h *host, command string) {
	if o.coin() {
		h.startApplication()
		if strings.Contains(command, "--archive") {
			command += " --replace" // a recovery refuses even an empty file
		}
	} else {
		defer h.startApplication()
	}
	h.do(command + awaitSetup + "; ! grep -E '^(replace|adopt-archive):' /etc/lsnode/lsnode.yml")
}

func (o *operator) addHost() {
	h := o.provision(currentPackage)
	o.setUpNewHost(h, o.setup()+o.peers(h))
}

// joinAsRoot makes a host without the service the primary for a while.
func (o *operator) joinAsRoot() {
	h := o.provision(currentPackage)
	h.runAsRoot("lsnode join --db app=/srv/app/app.db" + o.peers(h) + o.flags)
	h.do("systemctl start site")
	o.promote(h)
	o.expectWorking()
	o.retire(h)
}

func (o *operator) retire(h *host) {
	h.do("lsnode leave")
	o.discard(h)
}

func (o *operator) replaceRunningHost() {
	old := o.anyHost()
	o.addHost()
	o.expectWorking()
	o.retire(old)
}

// awaitVoters waits until three hosts vote. A new host is ready slightly earlier.
func (o *operator) awaitVoters() {
	for _, h := range o.hosts {
		h.await(hasThreeVoters)
	}
}

func (o *operator) replaceDeadHost() {
	o.awaitVoters()
	dead := o.anyHost()
	o.discard(dead)
	o.anyHost().await("lsnode remove " + dead.name) // fails until the others have noticed the failure
	o.addHost()
}

// reboot stops hosts, cleanly or not, and boots them in random order.
func (o *operator) reboot(hosts ...*host) {
	clean := o.coin()
	for _, h := range hosts {
		o.t.Logf("%s reboots; cleanly: %t", h.name, clean)
		if clean {
			h.shutDown()
		} else {
			h.cutPower()
		}
	}
	for _, i := range o.random.Perm(len(hosts)) {
		hosts[i].boot()
	}
}

func (o *operator) downgradeAndUpgrade() {
	h := o.anyHost()
	for _, name := range []string{previousPackage, currentPackage} {
		h.install(name)
		h.do("lsnode setup --await")
	}
}

// repeatSetup runs a host's whole setup again, as configuration management does, sometimes with a changed setting.
func (o *operator) repeatSetup() {
	h, command := o.anyHost(), o.setupWithArchive("site")
	if len(o.hosts) > 1 && o.coin() {
		h.write("cluster.token", o.token) // the host that created the token has no copy yet
		command = o.setup() + o.peers(h)
	}
	h.do(command + pick(o.random, []string{"", " --log-bytes 256MB", " --log-bytes 512MB"}) + awaitSetup)
}

// mountLate boots a host without its volume. The backup must stay complete even while the site is down.
func (o *operator) mountLate() {
	h := o.anyHost()
	h.do("touch /etc/detached")
	o.reboot(h)
	h.await(curl + "localhost:7480/livez")
	// A node that takes the mount point for the volume passes the check, and then archives the wrong file.
	out, err := h.try("lsnode health --cluster; lsnode sync app --archived || true")
	o.t.Logf("%s without its volume: %s", h.name, out)
	eventually(o.t, func() error { return o.checkRestore(h, archiveURL("site/app")) })
	if err == nil {
		o.t.Fatalf("the health check passes although %s has no volume", h.name)
	}
	h.do("rm /etc/detached; systemctl start srv-app.mount site" + awaitSetup)
	// If the host became the primary meanwhile, its hook could not start the application.
	if _, err := h.try("lsnode status | grep -e '--on-promote failed on " + h.name + "'"); err == nil {
		h.do("systemctl restart site; lsnode accept")
	}
}

// replaceDirectory replaces the stopped application's directory with a copy, as some deploys do.
func (o *operator) replaceDirectory() {
	h := o.anyHost()
	h.do("systemctl stop site; cd /srv; cp -a app new; mv app old; mv new app; rm -r old; systemctl start site")
	// If the application has opened the copy before the node has replaced it, the status must advise a restart.
	h.await(`lsnode status | grep -E '^app +(primary|streaming)'
		if ls -l /proc/$(systemctl show -P MainPID site)/fd | grep 'app.db.*(deleted)'; then
			lsnode status | grep 'has locked out a process'; systemctl restart site
		fi`)
}

// replaceFile compacts a single server's database into a new file, and accepts that file.
func (o *operator) replaceFile() {
	h := o.anyHost()
	h.do(`systemctl stop lsnode; systemctl stop site; cd /srv/app; runuser -u app -- sqlite3 app.db "VACUUM INTO 'new.db'"
		chmod --reference app.db new.db; rm -f app.db-*; mv new.db app.db; systemctl start lsnode site` + awaitSetup)
	h.do("lsnode accept")
}

// loseFile deletes a stopped host's database, which lsnode fetches from the primary or the archive.
func (o *operator) loseFile() {
	o.anyHost().do("systemctl stop lsnode; systemctl stop site; rm /srv/app/app.db*; systemctl start lsnode" + awaitSetup + "; systemctl start site")
}

func (o *operator) recoverWithOneHost() {
	o.awaitVoters()
	h := o.anyHost()
	o.discard(o.others(h)...)
	h.do("systemctl stop lsnode; lsnode recover --yes; ! find /var/lib/lsnode ! -user $(stat -c %U /var/lib/lsnode) | grep .")
	h.do("systemctl start lsnode")
}

// loseAllHosts returns the new host that replaces them.
func (o *operator) loseAllHosts() *host {
	o.discard(o.hosts...)
	return o.provision(currentPackage)
}

// recoverFromArchive performs a disaster recovery, with or without the token.
func (o *operator) recoverFromArchive() {
	h := o.loseAllHosts()
	o.setUpNewHost(h, o.setupWithArchive("site")+pick(o.random, []string{withToken, withToken, " --adopt-archive"}))
	o.token = h.do(readToken)
}

// slip runs a mistaken command, and reports whether lsnode accepted it.
func (o *operator) slip(h *host, command string) bool {
	out, err := h.try(command)
	o.t.Logf("%s# %s\n%s\naccepted: %t", h.name, command, out, err == nil)
	return err == nil
}

// startOver deletes a node that never belonged to the site's cluster.
func (h *host) startOver() {
	h.do("systemctl stop lsnode; systemctl stop site; rm -rf /var/lib/lsnode /srv/app/app.db*")
}

// forgetPeers bootstraps a second cluster by mistake, and then repeats the command with --peers.
func (o *operator) forgetPeers() {
	h := o.provision(currentPackage)
	corrected := o.setup() + o.peers(h)
	h.do(o.setup() + withToken + awaitSetup)
	if o.slip(h, corrected+awaitSetup) {
		o.expectNoSilentFailure()
	}
	h.startOver()
	o.setUpNewHost(h, corrected)
}

// mistypeCredentials adds a host that cannot archive, which matters once it is the primary.
func (o *operator) mistypeCredentials() {
	h := o.provision(currentPackage)
	command := o.setup() + o.peers(h) + awaitSetup
	h.write("credentials", credentials+"-mistyped")
	if o.slip(h, command) {
		o.t.Fatalf("setup reports that %s is ready, although it cannot archive", h.name)
	}
	h.write("credentials", credentials)
	h.do(command)
	h.startApplication()
	o.promote(h)
}

// forgetPolkitRule promotes a host whose hook may not restart the application.
func (o *operator) forgetPolkitRule() {
	h := o.anyHost()
	other := pick(o.random, o.others(h))
	o.promote(other)
	o.expectWorking()
	h.do("mv " + polkitRules + " rules; systemctl try-restart polkit")
	o.promote(h)
	o.expectNoSilentFailure()
	h.do("mv rules " + polkitRules + "; systemctl try-restart polkit")
	o.promote(other)
}

// setUpAsRoot runs the service as another user than the application's, and changes it back.
func (o *operator) setUpAsRoot() {
	h := o.anyHost()
	if o.slip(h, "lsnode setup --user root"+awaitSetup) {
		o.expectNoSilentFailure()
	}
	h.do("lsnode setup --user app" + awaitSetup)
}

// mistypeArchive attempts a disaster recovery from an empty prefix. That is also how a new cluster starts, so setup
// may succeed, but it must report that it found no backup.
func (o *operator) mistypeArchive() {
	h := o.loseAllHosts()
	out, err := h.try(o.setupWithArchive(h.namespace) + withToken + awaitSetup)
	if err == nil && !strings.Contains(out, "NO BACKUP FOUND") {
		o.t.Fatalf("setup does not report that the recovery found no backup: %s", out)
	}
	h.startOver()
	o.setUpNewHost(h, o.setupWithArchive("site")+withToken)
}
