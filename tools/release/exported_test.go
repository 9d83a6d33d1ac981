package main

import (
	"strings"
	"testing"
)

const (
	operationsPage = "docs/operations.md"
	archivePage    = "docs/archive.md"
	exportedFile   = "site.json"
)

// exportCommand returns the manual's command that writes exportedFile.
func exportCommand(t *testing.T) string { return codeBlocks(t, operationsPage, "Add a host", 3)[0] }

// exportedSite is a site whose new hosts receive the exported file, but neither the token nor the credentials.
type exportedSite struct {
	*reader
	file     string // the operator's copy of the exported file
	key      string // the archive's private key, if new hosts receive one
	recovery string // the manual's command
}

// The manual's commands add, replace and recover hosts from the exported file, without losing a confirmed row.
func TestServersExportedFile(t *testing.T) {
	files := prepareLabs(t)
	t.Parallel()
	for name, steps := range map[string]func(*exportedSite){
		"inherited archive": (*exportedSite).outliveFirstServer,
		"encryption":        (*exportedSite).keepEncryption,
		"voting archive":    (*exportedSite).keepArchiveVote,
		"stale file":        (*exportedSite).useStaleFile,
		"lost file":         (*exportedSite).recoverWithoutFile,
		"mistaken recovery": (*exportedSite).takeArchiveBack,
	} {
		t.Run(name, func(t *testing.T) {
			s := &exportedSite{reader: newReader(t, files), recovery: codeBlocks(t, archivePage, "Disaster recovery", 2)[0]}
			s.provisionFirst(currentPackage).do(s.backUp + "\n" + s.prepare)
			s.primaryOnly = true
			steps(s)
		})
	}
}

// outliveFirstServer replaces the only host whose settings name the archive, and recovers from a follower's file.
func (s *exportedSite) outliveFirstServer() {
	first := s.hosts[0]
	s.exportFrom(first)
	s.expectRefusal(s.newServer(), "lsnode setup --inherit "+exportedFile+" --await", "--peers")
	s.expectRefusal(s.hosts[1], s.recovery, "--peers") // the cluster still runs
	s.setUp(s.hosts[1], s.joinCommand())
	s.add()
	for _, h := range s.hosts {
		h.await(hasThreeVoters)
	}
	replacement := s.replace(first)
	s.promote(replacement)
	s.expectServing()

	follower := s.others(replacement)[0]
	follower.do("! grep ^archive: /etc/lsnode/lsnode.yml")
	s.exportFrom(follower)
	h := s.loseAllHosts()
	s.expectRefusal(h, strings.Replace(s.recovery, "archive/site", "archive/mistyped", 1), "backup")
	s.setUp(h, s.recovery)
	s.promote(s.add())
	s.expectServing()
}

// keepEncryption recovers from the file of a host that has only inherited the recipients.
func (s *exportedSite) keepEncryption() {
	first := s.hosts[0]
	recipient, err := extract(first.do("lsnode archive keygen -o "+archiveKey+"; chown app "+archiveKey), `age1\w+`)
	must(s.t, err)
	first.do("lsnode setup --await --archive-identity " + archiveKey + " --archive-recipient " + recipient)
	if out := s.exportFrom(first); !strings.Contains(out, archiveKey) {
		s.t.Errorf("the export does not list %s: %s", archiveKey, out)
	}
	s.key = first.read(archiveKey)
	second := s.replace(s.add())
	s.promote(second)
	s.expectServing()

	s.exportFrom(second)
	h := s.loseAllHosts()
	h.do("mv " + archiveKey + " /etc/lsnode/moved.key")
	s.expectRefusal(h, s.recovery, "--archive-identity")
	s.setUp(h, s.recovery+" --archive-identity /etc/lsnode/moved.key")
	h.do("lsnode snapshot app")
	outsider := s.provision(currentPackage)
	if err := s.checkRestore(outsider, archiveURL("site/app")); err == nil || !strings.Contains(err.Error(), "encrypted") {
		s.t.Errorf("a restore without the key returns %v, want an error about encryption", err)
	}
}

// keepArchiveVote checks that two hosts fail over, both after a replacement and after a recovery.
func (s *exportedSite) keepArchiveVote() {
	replacePrimary := func() {
		for _, h := range s.hosts {
			h.await(`lsnode status --json | grep -A 1 '"vote":' | grep ready`)
		}
		s.expectServing()
		s.replace(s.primary) // the removal needs a new primary, and therefore the archive's vote
	}
	s.hosts[0].do("lsnode setup --archive-votes --await")
	s.exportFrom(s.hosts[0])
	s.add()
	replacePrimary()
	replacePrimary()

	s.exportFrom(s.hosts[1])
	s.setUp(s.loseAllHosts(), s.recovery)
	s.add()
	replacePrimary()
}

// useStaleFile uses a file that predates a move of the archive, and later also a token rotation.
func (s *exportedSite) useStaleFile() {
	first := s.hosts[0]
	s.exportFrom(first)
	stale := s.file
	first.do("lsnode setup --await --archive " + archiveURL("moved"))
	s.promote(s.add())
	s.expectServing()
	must(s.t, s.checkRestore(first, archiveURL("moved/app")))

	first.do("lsnode token rotate")
	token := first.read("/var/lib/lsnode/cluster.token")
	h := s.newServer()
	s.expectRefusal(h, s.joinCommand(), "--export")
	s.exportFrom(first)
	h.write(exportedFile, s.file)
	s.setUp(h, s.joinCommand())

	s.file = stale
	recovery := strings.Replace(s.recovery, "archive/site", "archive/moved", 1)
	h = s.loseAllHosts()
	s.expectRefusal(h, recovery, "--token-file")
	h.write("cluster.token", token)
	s.setUp(h, recovery+withToken)

	s.setUp(s.loseAllHosts(), recovery+" --adopt-archive")
}

// recoverWithoutFile recovers with the token, then without the service, and then without the token.
func (s *exportedSite) recoverWithoutFile() {
	s.expectServing()
	s.token = s.hosts[0].do(readToken)
	steps := codeBlocks(s.t, archivePage, "Recover without the exported file", 2)
	for _, restore := range []func(*host){
		func(h *host) { h.do(steps[0]) },
		func(h *host) { h.runAsRoot(steps[1]) },
		func(h *host) { h.do(strings.Replace(steps[0], withToken, " --adopt-archive", 1)) },
	} {
		s.discard(s.hosts...)
		h := s.provision(currentPackage)
		restore(h)
		h.startApplication()
		s.entrance = h.address + ":3000"
		eventually(s.t, s.checkPrimary)
		eventually(s.t, s.checkWrite) // also reads all earlier rows
	}
}

// takeArchiveBack recovers while the cluster is only stopped, and then returns the archive to that cluster with the
// steps in recovery.md. It runs them on a host that has inherited the archive.
func (s *exportedSite) takeArchiveBack() {
	first := s.hosts[0]
	s.exportFrom(first)
	second := s.add()
	second.do("systemctl stop lsnode")
	first.do("systemctl stop lsnode")
	newer := s.newServer()
	newer.do(s.recovery + "; lsnode sync app --archived")
	s.discard(newer)

	first.do("systemctl start --no-block lsnode")
	second.do("systemctl start lsnode")
	first.await(curl + "localhost:7480/primary")
	first.await("lsnode health --cluster 2>&1 | grep adopt-archive")
	second.do("echo archive: " + archiveURL("site") + " >>/etc/lsnode/lsnode.yml")
	second.do("echo 'adopt-archive: true' >>/etc/lsnode/lsnode.yml; echo COMMAND=run >>/etc/lsnode/environment; systemctl restart lsnode")
	s.expectServing()
	second.do("sed -i /^adopt-archive:/d /etc/lsnode/lsnode.yml; sed -i /^COMMAND=run/d /etc/lsnode/environment")
	second.do("grep COMMAND=join /etc/lsnode/environment && systemctl restart lsnode")
	s.expectServing()
}

// exportFrom replaces the operator's copy of the file, and returns the export's messages.
func (s *exportedSite) exportFrom(h *host) string {
	out := h.do(exportCommand(s.t))
	s.file = h.read(exportedFile)
	return out
}

const archiveKey = "/etc/lsnode/archive.key"

// newServer boots a host with the application, the exported file and any key.
func (s *exportedSite) newServer() *host {
	h := s.provision(currentPackage)
	h.write(exportedFile, s.file)
	h.do("rm cluster.token; : >credentials")
	if s.key != "" {
		h.write(archiveKey, s.key)
		h.do("chown app " + archiveKey + "; chmod 600 " + archiveKey)
	}
	return h
}

// joinCommand returns the manual's command, with the oldest host as the peer.
func (s *exportedSite) joinCommand() string {
	return filledBlocks(s.t, operationsPage, "Add a host", 3, "HOST1", s.hosts[0].address)[1]
}

func (s *exportedSite) add() *host {
	h := s.newServer()
	s.setUp(h, s.joinCommand())
	return h
}

// replace destroys a host, and returns its replacement.
func (s *exportedSite) replace(dead *host) *host {
	s.discard(dead)
	s.hosts[0].await(filledBlocks(s.t, operationsPage, "Replace a host", 1, "NAME", dead.name)[0])
	return s.add()
}

// loseAllHosts destroys the cluster, and returns a new server.
func (s *exportedSite) loseAllHosts() *host {
	s.discard(s.hosts...)
	s.mode = 0o640 // the archive records no file mode
	return s.newServer()
}

func (s *exportedSite) setUp(h *host, command string) {
	s.t.Helper()
	h.do(command)
	s.expectServing()
}

// expectServing checks the cluster and its backups, and writes through every host's proxy.
func (s *exportedSite) expectServing() {
	s.t.Helper()
	s.publishProxies()
	s.entrance = s.public[0]
	s.expectWorking()
	s.expectWrites()
}

// expectRefusal checks that a setup command fails with the given advice, and leaves the host unchanged.
func (s *exportedSite) expectRefusal(h *host, command, advice string) {
	s.t.Helper()
	const state = "set +e; systemctl is-enabled lsnode; find /etc/lsnode /var/lib/lsnode /srv/app " + dropIns +
		" -type f -exec cksum {} + 2>/dev/null | sort"
	before := h.do(state)
	out, err := h.try(command)
	if err == nil {
		s.t.Fatalf("%s succeeds, want a refusal: %s", command, out)
	}
	s.t.Log(err)
	if !strings.Contains(out, advice) {
		s.t.Errorf("the refusal lacks %q", advice)
	}
	if after := h.do(state); after != before {
		s.t.Fatalf("the refused setup changed the host from\n%s\nto\n%s", before, after)
	}
}
