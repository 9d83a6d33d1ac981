package compose

import "strings"

// With the steps for uploads in docs/compose.md, every confirmed attachment downloads right after a switchover.
func (s *imageSite) testUploads() {
	first := s.hosts[0]
	s.client = &ntfyClient{recipe: s.recipe, attach: true}
	s.client.check("an upload without lsnode", first)
	s.startFailover()
	if s.namedVolume {
		first.edit("compose.yml", "- data:/data\n", "- data:/data\n      - ./data/uploads:/data/uploads\n")
		first.sh(s.block("site_data"))
	}
	s.addTwoHosts()
	s.startSyncthing()
	s.wrapApplication()
	s.switchTo(first)

	for n := 1; n <= 10; n++ {
		next := s.hosts[n%3]
		s.uploadDuring(next, lsnodeInApp+"switchover --to "+next.name)
	}
	s.uploadDuring(s.hosts[1], "docker compose stop") // the primary

	primary, _ := s.roles()
	primary.sh(lsnodeInApp + "sync app --archived")
	first.retry("diff -r -x .stfolder data/uploads " + primary.dir + "/data/uploads") // the recovery uses this host's files
	s.recoverSite()
	s.removeLsnode(s.stopCluster())
}

// uploadDuring runs a command on a host under load, and then downloads every attachment.
func (s *imageSite) uploadDuring(h *dockerHost, command string) {
	s.t.Helper()
	h.retry(clusterHealth)
	stop := s.client.load(s.hosts[0])
	s.wait("an upload", func() error { return s.client.publish(h) })
	h.sh(command)
	stop()
	s.client.check(command, s.hosts[0])
}

// installSyncthing returns the host's Syncthing ID.
func (s *imageSite) installSyncthing(h *dockerHost) string {
	build(s.t, s.ctx, root, nil, "cp", "-R", "docs/examples/syncthing", h.dir)
	unpack := "install -t /usr/bin " + s.debian + "/usr/bin/syncthing " + s.debian + "/usr/bin/busybox"
	words := strings.Fields(h.sh(s.block("API=", "apt install syncthing busybox-static", unpack, "1000", s.owner)))
	return words[len(words)-1]
}

// startUnit stands in for systemd, which the hosts lack.
const startUnit = `
unit=/etc/systemd/system/syncthing-uploads.service
runuser -u "$(sed -n s/^User=//p $unit)" -- $(sed -n s/^ExecStart=//p $unit) > ../syncthing.log 2>&1 &
`

func (s *imageSite) startSyncthing() {
	var peers []string
	for _, h := range s.hosts {
		peers = append(peers, h.ip+"="+s.installSyncthing(h))
	}
	for _, h := range s.hosts {
		h.sh(s.block("=ID1", "10.0.0.1=ID1 10.0.0.2=ID2 10.0.0.3=ID3", strings.Join(peers, " "), "1000", s.owner,
			"systemctl enable syncthing-uploads", "", "systemctl restart syncthing-uploads", startUnit))
	}
}

// wrapApplication restarts each container with sync-uploads.
func (s *imageSite) wrapApplication() {
	primary, standbys := s.roles()
	for _, h := range append(standbys, primary) {
		h.sh("sed -i '/# for uploads$/s/# //' " + overrideFile)
		h.edit(overrideFile, "LSNODE_EXEC: exec", "LSNODE_EXEC: exec sync-uploads run")
		h.edit(overrideFile, "STOP_TIMEOUT: 10s", "STOP_TIMEOUT: 15s")
		h.retry("sync-uploads check")
		h.sh(s.block("sync-uploads check"))
		h.retry(clusterHealth)
	}
}
