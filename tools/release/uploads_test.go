package main

import (
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
)

const (
	uploadsPage = "docs/uploads.md"
	uploadsDir  = "/srv/app/uploads"
	allCopied   = "all hosts have this host's files"

	// callSyncthing sends a request to the path that follows it.
	callSyncthing = `read api key _ </etc/sync-uploads.conf; curl -fsS -H "X-API-Key: $key" $api/rest/`

	// selfStopping is a wrapped application that signals its process group, as lsnode would, and then exits with 7.
	selfStopping = `sync-uploads run sh -c 'trap "exit 7" TERM; kill 0'`
	stopWrapped  = "setsid -w " + selfStopping
)

// attachmentClient stores each note as an attachment in ntfy. It is safe for concurrent use.
type attachmentClient struct {
	paths sync.Map // of each note's download
}

// logIn only checks that ntfy runs, because this site has no accounts.
func (*attachmentClient) logIn(v *visitor) error {
	_, err := v.get("/v1/health")
	return err
}

func (c *attachmentClient) write(v *visitor, note, text string) error {
	response, err := v.send(http.MethodPut, "/notes?filename="+note, "", strings.Repeat(".", 10_000)+text)
	if err != nil {
		return err
	}
	path, err := extract(response, `/file/[\w.]+`)
	c.paths.Store(note, path)
	return err
}

func (c *attachmentClient) path(note string) string {
	path, _ := c.paths.Load(note)
	return path.(string)
}

// uploadSite is a deployment whose hosts copy their uploads with Syncthing.
type uploadSite struct {
	*deployment
	configure string // the page's commands that connect a host to the others
}

// A site with attachments follows the README to three hosts, and then docs/uploads.md. No switchover or reboot misses a
// confirmed attachment, and the page's statements about failures hold.
func TestServersUploads(t *testing.T) {
	files := prepareLabs(t, "ntfy", "syncthing", "busybox-static")
	t.Parallel()
	s := &uploadSite{deployment: newDeployment(t, files, debianApp{
		name: "attachments", packages: []string{"ntfy", "syncthing"}, user: "app", service: "app", port: "3000",
		databases: []string{"app=/srv/app/app.db"}, files: "/etc/ntfy", client: &attachmentClient{},
	})}
	s.runOnPrimary()
	s.setUpSyncthing()
	s.wrapApplication()
	s.handOverWithoutWatcher()
	for range 10 {
		s.switchOverUnderLoad()
	}
	s.expectFilesAfterCrash()
	s.expectPrivateSyncthing()
	s.expectDeletionsButNoDatabases()
	s.expectWaitWithOnlyBusybox()
	s.expectDeadline()
	s.expectStoppedSyncthingToFailCheck()
	s.expectUnwritableDirectoryToFailCheck()
	s.expectWrongDirectoryToBeHarmless()
	s.expectAttachments()
	s.expectOneSignal()
}

func (s *uploadSite) setUpSyncthing() {
	install := s.blocks(uploadsPage, "Install Syncthing", 1)[0]
	printID := strings.Replace(install, "apt install", "dpkg -s >/dev/null", 1) // the lab has no route to a mirror
	steps := s.blocks(uploadsPage, "Connect the hosts", 2)
	s.configure = steps[0]
	for _, h := range s.hosts {
		s.configure = strings.Replace(s.configure, fmt.Sprint("=ID", h.number), "="+h.do(printID), 1)
	}
	for _, h := range s.hosts {
		h.do(s.configure)
		h.do(printID) // must keep the list of hosts
	}
	s.hosts[0].await(withLocalPath + steps[1])
	for _, h := range s.hosts {
		h.do("grep -rq " + noteText(s.confirmed.list()[0]) + " " + uploadsDir)
	}
	s.awaitSyncthing()
}

// wrapApplication takes the steps for an existing cluster. A mistyped command must leave the site working.
func (s *uploadSite) wrapApplication() {
	steps := s.blocks(uploadsPage, "Wait for the files in a switchover", 2)
	setTimeout, setCommand := steps[0], steps[1]
	for _, h := range slices.Backward(s.primaryFirst()) {
		s.awaitHealth()
		h.do(setTimeout)
	}
	s.awaitHealth()
	s.expectExit(s.primary(), strings.Replace(setCommand, "sync-uploads", "sync-upload", 1), 1, "sync-upload: not found")
	for _, h := range s.primaryFirst() {
		must(s.t, s.writeAndRead(s.newVisitor(h.address+":80")))
		h.do(setCommand)
	}
	s.awaitHealth()
}

// withLocalPath completes the lab's PATH, which lacks the directory of sync-uploads.
const withLocalPath = "PATH=/usr/local/bin:$PATH; "

func (s *uploadSite) checkCommand() string { return s.blocks(uploadsPage, "Monitor Syncthing", 1)[0] }

// awaitSyncthing waits until each host passes the check, and has sent all its files.
func (s *uploadSite) awaitSyncthing() {
	for _, h := range s.hosts {
		h.await(withLocalPath + s.checkCommand() + "; sync-uploads wait")
	}
}

// expectExit runs a script on h, and checks its exit status and a part of its output.
func (s *uploadSite) expectExit(h *host, script string, status int, text string) {
	s.t.Helper()
	out := h.do(withLocalPath + "set +e; " + script + "; echo status $?")
	if !strings.Contains(out, text) || !strings.HasSuffix(out, fmt.Sprint("status ", status)) {
		s.t.Errorf("%s prints %q, want %q and status %d", script, out, text, status)
	}
}

// expectAttachments downloads every confirmed attachment.
func (s *uploadSite) expectAttachments() { s.expectNewestAttachments(math.MaxInt) }

// expectNewestAttachments starts with the newest attachment, before Syncthing can catch up.
func (s *uploadSite) expectNewestAttachments(count int) {
	v := s.newVisitor(s.primary().address + ":80")
	notes := s.confirmed.list()
	notes = notes[max(0, len(notes)-count):]
	for _, note := range slices.Backward(notes) {
		must(s.t, s.readNote(v, note))
	}
	s.t.Logf("downloaded %d attachments", len(notes))
}

func (s *uploadSite) switchOverUnderLoad() {
	next := s.hosts[s.primary().number%len(s.hosts)]
	s.underLoad("switchover to "+next.name, nil, func() {
		next.do("lsnode switchover --to " + next.name)
		s.expectNewestAttachments(100)
	})
	s.expectAttachments()
}

// handOverWithoutWatcher leaves the copying to the wrapper alone, in a switchover and a reboot. On a busy machine, a
// handover is slow enough for Syncthing's watcher to hide a faulty wrapper.
func (s *uploadSite) handOverWithoutWatcher() {
	setWatcher := func(on bool) {
		for _, h := range s.hosts {
			h.await(fmt.Sprintf(`%sconfig/folders/uploads -X PATCH -d '{"fsWatcherEnabled": %t}'`, callSyncthing, on))
		}
		s.awaitSyncthing()
	}
	setWatcher(false)
	s.switchOverUnderLoad()
	s.awaitSyncthing()
	h := s.primary()
	s.underLoad("reboot of "+h.name, []*host{h}, func() {
		h.shutDown()
		s.expectNewestAttachments(100)
		h.boot()
	})
	setWatcher(true)
}

// expectFilesAfterCrash checks that a crashed primary sends its last files when it returns.
func (s *uploadSite) expectFilesAfterCrash() {
	h := s.primary()
	s.underLoad("power failure of "+h.name, s.hosts, func() {
		h.cutPower()
		s.t.Logf("%s has taken over", s.primary().name)
		h.boot()
		h.dropUnconfirmedCommits()
	})
	s.awaitSyncthing()
	s.expectAttachments()
}

func (s *uploadSite) expectPrivateSyncthing() {
	h := s.hosts[0]
	const sockets = "tcp *:22000\ntcp 127.0.0.1:8384"
	if got := h.do(`ss -Hltunp | awk '/syncthing/ { print $1, $5 }' | sort`); got != sockets {
		s.t.Errorf("Syncthing listens on %q, want %q", got, sockets)
	}
	// An unlocked web interface gives every client a cookie that replaces the key.
	s.expectExit(h, `token=$(curl -si localhost:8384 | sed -n 's/^Set-Cookie: \(CSRF[^=]*\)=\([[:alnum:]]*\).*/X-\1: \2/p')
		curl -fsS -H "$token" localhost:8384/rest/config`, 22, "error: 40")
	s.expectExit(h, "runuser -u nobody sync-uploads check", 1, "cannot read")
	options := h.do(callSyncthing + `config/options | grep -E 'Enabled|urAcc'`)
	if strings.Contains(options, "true") || !strings.Contains(options, `"urAccepted": -1`) {
		s.t.Errorf("a public service is on:\n%s", options)
	}
}

func (s *uploadSite) expectDeletionsButNoDatabases() {
	const list = "cd " + uploadsDir + "/new; echo $(ls -A)"
	s.expectExit(s.hosts[0], `runuser -u app -- sh -ec 'cd `+uploadsDir+`; mkdir new; cd new; mkdir lsnode lsnode-state
		touch kept deleted a.db a.db-wal a.db-shm a.db-journal a.db.replaced-1 b.sqlite3 .lsnode-new-1 lsnode/cluster.token
		sync-uploads wait; rm deleted; sync-uploads wait'`, 0, allCopied)
	for _, h := range s.hosts[1:] {
		if got := h.do(list); got != "kept" {
			s.t.Errorf("%s has the files %q, want only the one that was kept", h.name, got)
		}
	}
}

// expectWaitWithOnlyBusybox stops the wrapper in a root directory like that of a minimal image.
func (s *uploadSite) expectWaitWithOnlyBusybox() {
	h := s.hosts[0]
	h.do(`mkdir image; cd image; mkdir bin dev etc proc
		cp /bin/busybox /usr/local/bin/sync-uploads bin; ln -s busybox bin/sh; cp /etc/sync-uploads.conf etc`)
	h.write("image/stop", selfStopping)
	s.expectExit(h, `runuser -u app touch `+uploadsDir+`/last; unshare --mount sh -ec '
		mount --rbind /proc image/proc; mount --rbind /dev image/dev
		setsid -w chroot image sh -c "exec $(cat image/stop)"'`, 7, allCopied)
	for _, other := range s.hosts[1:] {
		other.do("test -e " + uploadsDir + "/last")
	}
}

// expectDeadline suspends the Syncthing of a standby, and then that of the primary. The wrapper must give up before
// lsnode kills it.
func (s *uploadSite) expectDeadline() {
	primary := s.primary()
	next, third := s.hosts[primary.number%3], s.hosts[(primary.number+1)%3]
	switchOver := func(from, to, suspended *host, warning string) {
		suspended.do("systemctl kill -s STOP syncthing-uploads")
		must(s.t, s.writeAndRead(s.newVisitor(from.address+":80")))
		s.expectExit(from, "UPLOADS_WAIT=1 "+stopWrapped, 7, " 1 s")
		to.do("lsnode switchover --to " + to.name)
		from.await("journalctl -u lsnode | grep '" + warning + "$'")
		from.do("! journalctl -u lsnode | grep 'did not exit in time'")
		suspended.do("systemctl kill -s CONT syncthing-uploads")
		s.awaitSyncthing()
		s.awaitHealth()
	}
	switchOver(primary, next, third, "after 5 s, these hosts may lack files: "+third.address)
	switchOver(next, primary, next, "did not complete db/scan.* within 5 s")
}

func (s *uploadSite) expectStoppedSyncthingToFailCheck() {
	h, stopped := s.hosts[0], s.hosts[2]
	warning := "not connected, and may lack files: " + stopped.address
	stopped.do("systemctl stop syncthing-uploads; lsnode health --cluster")
	s.expectExit(stopped, s.checkCommand(), 1, "cannot connect to Syncthing")
	s.expectExit(stopped, stopWrapped, 7, "cannot connect to Syncthing")
	h.await(withLocalPath + "! " + s.checkCommand())
	s.expectExit(h, s.checkCommand(), 1, warning)

	// The wrapper still waits for the connected host, but not for the other.
	s.expectExit(h, "runuser -u app touch "+uploadsDir+"/missed; UPLOADS_WAIT=3600 "+stopWrapped, 7, warning)
	s.hosts[1].do("test -e " + uploadsDir + "/missed")
	stopped.do("systemctl start syncthing-uploads")
	stopped.await("test -e " + uploadsDir + "/missed")
	s.awaitSyncthing()
}

func (s *uploadSite) expectUnwritableDirectoryToFailCheck() {
	h := s.hosts[2]
	h.do("chown root " + uploadsDir)
	s.hosts[0].do("runuser -u app touch " + uploadsDir + "/rejected")
	h.await(withLocalPath + s.checkCommand() + " 2>&1 | grep 'cannot copy 1 of the files'")
	h.do("chown app " + uploadsDir)
	s.awaitSyncthing()
}

// expectWrongDirectoryToBeHarmless repeats the setup with the database's directory, and with an empty one, in which
// Syncthing must not take the files for deleted. It then moves the directory as the page describes.
func (s *uploadSite) expectWrongDirectoryToBeHarmless() {
	h := s.hosts[s.primary().number%3]
	setUp := func(dir string) string { return strings.Replace(s.configure, uploadsDir, dir, 1) }
	s.expectExit(s.primary(), "(set -e; "+setUp("/srv/app")+")", 1, "choose a directory that holds only uploads")
	s.expectExit(h, "(set -e; install -d -o app /srv/empty; "+setUp("/srv/empty")+")", 1, "already copies")
	const moved = `'/srv/app/a & "b"'`
	h.do("systemctl stop syncthing-uploads; mv " + uploadsDir + " " + moved + "; " + setUp("/srv/empty"))
	h.await(withLocalPath + s.checkCommand() + " 2>&1 | grep 'marker missing'")
	h.do("systemctl stop syncthing-uploads; rm -r /srv/empty; " + setUp(moved))
	s.awaitSyncthing()
}

// expectOneSignal replaces ntfy with a program that counts its stop signals, and lets lsnode stop it. The program listens,
// because a switchover waits for a healthy application.
func (s *uploadSite) expectOneSignal() {
	h := s.hosts[s.primary().number%3]
	h.write("/srv/app/count.py", `import http.server, signal, sys, threading
signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
server = http.server.HTTPServer(("127.0.0.1", 3000), http.server.SimpleHTTPRequestHandler)
threading.Thread(target=server.serve_forever, daemon=True).start()
print("counting signals", flush=True)
signal.sigwait([signal.SIGTERM])
sys.exit(42 if signal.sigtimedwait([signal.SIGTERM], 1) else 41)`)
	s.command = "python3 count.py"
	h.do(s.blocks(uploadsPage, "Wait for the files in a switchover", 2)[1])
	s.awaitHealth()
	h.do("lsnode switchover --to " + h.name)
	h.await("journalctl -u lsnode | grep 'counting signals'")
	h.do("systemctl stop lsnode")
	h.await(`journalctl -u lsnode | sed -n '/counting signals/,$p' >log
		grep "` + allCopied + `" log; grep 'application stopped.*"status":41' log`)
}
