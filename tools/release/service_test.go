package main

import (
	"strings"
	"testing"
)

// The manual's steps for the service work on one server.
func TestServersService(t *testing.T) {
	files := prepareLabs(t)
	t.Parallel()
	for name, steps := range map[string]func(*reader){
		"existing host":        (*reader).liftSandboxAfterUpgrade,
		"root":                 (*reader).widenBoundingSet,
		"dynamic user":         (*reader).replaceDynamicUser,
		"runtime directory":    (*reader).moveRuntimeDirectory,
		"reload":               (*reader).reloadWithoutProcps,
		"node's error":         (*reader).awaitExitingNode,
		"failing command":      (*reader).awaitFailingCommand,
		"unsupervised release": (*reader).restoreUnsupervisedRelease,
		"interrupted setup":    func(r *reader) { r.provision(currentPackage).do("sh /opt/test/interrupt.sh") },
		"stop the application": func(r *reader) { r.stopOnlyTheApplication("lsnode setup --exec-on always") },
		"stop in the sandbox":  func(r *reader) { r.stopOnlyTheApplication("rm " + plainDropIn + "; lsnode setup") },
	} {
		t.Run(name, func(t *testing.T) { steps(newReader(t, files)) })
	}
}

// applicationProc expands to site.py's directory in /proc.
const applicationProc = `/proc/$(ss -Hltnp sport 3000 | sed 's/.*pid=//; s/,.*//')`

// expectApplication waits for the service, and checks fields of site.py's /proc/PID/status, such as "Umask: 0022".
func (h *host) expectApplication(fields ...string) {
	h.lab.t.Helper()
	status, err := h.try(`lsnode setup --await; tr '\t' ' ' <` + applicationProc + "/status")
	must(h.lab.t, err)
	for _, field := range fields {
		if !strings.Contains(status, field+"\n") {
			h.lab.t.Fatalf("the application lacks %q:\n%s", field, status)
		}
	}
}

func (r *reader) liftSandboxAfterUpgrade() {
	steps := codeBlocks(r.t, setupPage, "A plain service", 2)
	lift, restore := steps[0], steps[1]
	h := r.provisionFirst(sandboxingPackage)
	// That package waits only in a separate command, and cannot export to a file.
	h.do(strings.NewReplacer(" --await", awaitSetup, exportCommand(r.t), "").Replace(r.backUp + "\n" + r.prepare))
	h.install(currentPackage)
	h.do("lsnode setup | grep -x unchanged")
	h.expectApplication("Umask: 0027", "NoNewPrivs: 1")
	h.do(lift)
	h.expectApplication("Umask: 0022", "NoNewPrivs: 0")
	h.do(`echo RUNTIME_DIRECTORY=/run/site | lsnode setup --env -; systemctl restart lsnode; lsnode setup --await
		echo A=b | lsnode setup --env -; grep -zx A=b ` + applicationProc + "/environ")
	h.do(restore + "\nlsnode setup | grep -x unchanged")
	h.expectApplication("Umask: 0027", "NoNewPrivs: 1")

	h.do(lift)
	for _, name := range []string{sandboxingPackage, currentPackage} {
		h.install(name)
		h.do("lsnode setup")
		h.expectApplication("NoNewPrivs: 0")
	}

	h.write(dropIns+"/override.conf", "[Service]\nUMask=0027\nNoNewPrivileges=yes\nProtectHome=yes\nProtectSystem=strict")
	h.do("lsnode setup; systemctl restart lsnode; systemctl show -P ProtectHome lsnode | grep -x yes")
	h.expectApplication("Umask: 0027", "NoNewPrivs: 1")
	r.publishProxies()
	r.expectWrites()
	h.do("dpkg --purge lsnode; test $(ls " + dropIns + ") = override.conf")
}

func (r *reader) widenBoundingSet() {
	h := r.provisionFirst(currentPackage)
	h.do(r.backUp + "\n" + r.prepare)
	h.do("lsnode setup --user root 2>&1 | grep 'subjects even root'")
	h.do("systemctl stop lsnode; chown -R root /srv/app; lsnode setup --user root")
	h.expectApplication("CapEff: 0000000000000400", "NoNewPrivs: 0")
	h.write(dropIns+"/override.conf", "[Service]\n"+manual(r.t, setupPage, "`(CapabilityBoundingSet=CAP_SET.*?)`"))
	h.do("lsnode setup; systemctl restart lsnode")
	h.expectApplication("CapEff: 00000000000004c0")
}

func (r *reader) replaceDynamicUser() {
	h := r.provision(currentPackage)
	h.write("/etc/systemd/system/notes.service", "[Service]\nType=oneshot\nRemainAfterExit=yes\nDynamicUser=yes\nStateDirectory=notes\n"+
		"ExecStart=sqlite3 /var/lib/notes/app.db 'CREATE TABLE IF NOT EXISTS t (v); INSERT INTO t VALUES (1)'")
	const setup = "lsnode setup --db app=/var/lib/notes/app.db"
	h.do("systemctl start notes; " + setup + " 2>&1 | grep 'DynamicUser=yes in /var/lib/private'")
	h.do(filledBlocks(r.t, nginxPage, "A unit with DynamicUser", 1, "APPUSER", "notes", "APPSERVICE", "notes", "STATEDIR", "notes")[0])
	h.do(setup + " --user notes; lsnode setup --await; lsnode sql app 'SELECT count(*) FROM t' | grep -w 2")
}

// moveRuntimeDirectory runs an application that cannot start while the lock of its last run exists.
func (r *reader) moveRuntimeDirectory() {
	const server = "exec python3 -I site.py"
	steps := filledBlocks(r.t, failoverPage, "A unit with RuntimeDirectory", 2, "NAME", "site", "COMMAND", "mkdir /run/site/lock && "+server)
	lines, command := steps[0], steps[1]
	h := r.provisionFirst(currentPackage)
	h.do("mkdir /etc/systemd/system/site.service.d")
	h.write("/etc/systemd/system/site.service.d/run.conf", "[Service]\nRuntimeDirectory=site")
	h.do("systemctl daemon-reload; systemctl restart site\n" + r.backUp)
	h.write(dropIns+"/override.conf", "[Service]\n"+lines)
	h.do("systemctl daemon-reload; cp /etc/lsnode/lsnode.yml .\n" + r.checkFlags + "\n" + strings.Replace(r.prepare, server, command, 1))
	h.do("lsnode restart-app; runuser -u nobody -- ls /run/site/lock")

	h.do("rm " + dropIns + "/override.conf; cp lsnode.yml /etc/lsnode; lsnode setup\n" + r.enableOwnService)
	h.await("touch /run/site/socket") // systemctl can return before systemd has created the directory
	h.do("systemctl restart lsnode; ls /run/site/socket")
}

// reloadWithoutProcps reloads the service on a minimal system, where kill is only a shell builtin.
func (r *reader) reloadWithoutProcps() {
	h := r.provisionFirst(currentPackage)
	h.do(r.backUp)
	h.do(`lsnode setup --exec 'trap "touch /srv/app/reloaded" HUP; touch /srv/app/started; sleep 600; sleep 600'; lsnode setup --await`)
	h.await("ls /srv/app/started")
	h.do("rm -f /bin/kill; systemctl reload lsnode")
	h.await("ls /srv/app/reloaded")
}

func (r *reader) awaitExitingNode() {
	h := r.provisionFirst(currentPackage)
	h.do(r.backUp)
	h.do(`echo 'Environment="A=b"' | lsnode setup --check --env - 2>&1 | grep 'belong in a systemd unit'`)
	h.do(`echo 'http: 127.0.0.1:3000' >>/etc/lsnode/lsnode.yml; systemctl restart lsnode
		lsnode setup --await 2>&1 | tail -n 1 | grep "^The node's error: .*3000"`)
}

// awaitFailingCommand starts to wait at several moments of the node's start. With an empty --db-dir, the node is ready
// before it has started the application.
func (r *reader) awaitFailingCommand() {
	h := r.provision(currentPackage)
	h.do("lsnode setup --user app --db-dir /srv/app --exec-on primary --exec 'exit 1'")
	h.do(`for delay in 0 0.1 0.2 0.3 0.4; do
		systemctl restart lsnode; sleep $delay
		lsnode setup --await 2>&1 | grep '^lsnode: the application keeps failing'
	done`)
}

// restoreUnsupervisedRelease changes a node setting together with a release whose exit also ends the node.
func (r *reader) restoreUnsupervisedRelease() {
	h := r.provisionFirst(currentPackage)
	h.do(r.backUp + "\n" + r.prepare)
	h.do("lsnode setup --exec-supervise=false --await")
	h.do(`lsnode setup --exec 'exit 1' --proxy-hold 40s --await 2>&1 | grep 'Restored the previous exec'
		grep -x 'proxy-hold: 40s' /etc/lsnode/lsnode.yml`)
	h.expectApplication()
}

// stopOnlyTheApplication takes the manual's steps for an undo, and after the -wal was removed from a full disk, which
// also holds the data directory. The script reconfigure changes the README's setup first.
func (r *reader) stopOnlyTheApplication(reconfigure string) {
	steps := filledBlocks(r.t, "docs/reference/processes.md", "Stop only the application", 2, "NAME", "n1",
		"editor", `sed -Ei 's/^(exec|exec-primary):.*/\1: sleep infinity/'`)
	stop, start := steps[0], steps[1]
	h := r.provision(currentPackage)
	h.do("mount -t tmpfs -o size=200m,uid=app,mode=755 tmpfs /srv/app; " + createDatabase)
	h.do("mkdir /srv/app/state /var/lib/lsnode; mount --bind /srv/app/state /var/lib/lsnode")
	h.do(r.backUp + "\n" + r.prepare + "\n" + reconfigure + "; lsnode setup --await")
	r.publishProxies()
	const node = "systemctl show -P InvocationID lsnode"
	before := h.do(node)
	whileStopped := func(script string) {
		h.do("{ " + stop + "\n} 2>&1 | grep 'timed out'; ! curl -s localhost:3000")
		h.do(script)
		h.await("lsnode sql app 'INSERT INTO notes DEFAULT VALUES'")
		h.do(start)
		r.expectWrites()
	}
	whileStopped("lsnode sync app --archived")

	h.do(`lsnode sql app 'CREATE TABLE large AS SELECT randomblob(2000000)'; cat /dev/zero >/srv/app/filler || rm /srv/app/app.db-wal`)
	h.await("lsnode status | grep 'no room'")
	whileStopped("rm /srv/app/filler")
	h.do("lsnode sql app 'SELECT count(*) FROM large' | grep -w 1")
	if h.do(node) != before {
		r.t.Error("the node has restarted")
	}
}
