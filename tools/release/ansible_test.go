package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
)

const (
	deployFailed = "The deploy has failed"

	// dropSessions kills the commands that Ansible runs on a host, including setup, and accepts new connections.
	dropSessions = "systemctl kill --signal KILL ssh; systemctl restart ssh"
)

// The manual's playbook runs with Debian's Ansible, while users write and read through every host.
//
// A deploy with a migration reaches all hosts at once, and fails no request. After a broken release, a failed migration or
// an interruption, every host is on the previous release. Nodes restart one at a time, and no confirmed write is lost.
func TestServersAnsible(t *testing.T) {
	files := prepareLabs(t, "ansible-core", "openssh-server", "python3-apt")
	t.Parallel()
	for _, execOn := range []string{"primary", "always"} {
		for name, scenario := range map[string]func(*ansibleSite){
			"settings":      (*ansibleSite).changeSettings,
			"releases":      (*ansibleSite).deployReleases,
			"interruptions": (*ansibleSite).interruptDeploys,
			"replacements":  (*ansibleSite).replaceHosts,
			"upgrade":       (*ansibleSite).upgradeLastHost,
		} {
			t.Run(execOn+"/"+name, func(t *testing.T) {
				t.Parallel()
				s := newAnsibleSite(t, files, execOn)
				scenario(s)
				s.expectCompleteRestore()
			})
		}
	}
}

// changeSettings starts from one host's database, repeats the first run, and then changes a variable and a node setting.
func (s *ansibleSite) changeSettings() {
	s.hosts[1].do("useradd --system app; install -d -o app /srv/app; runuser -u app -- sqlite3 /srv/app/app.db 'CREATE TABLE original AS SELECT 1'")
	s.create()
	s.hosts[0].do("lsnode sql app 'SELECT * FROM original'")
	s.underLoad("repeated run", nil, func() {
		if out := s.run(s.release); strings.Count(out, "changed=0") != len(s.hosts) {
			s.t.Error("a repeated run reports changes")
		}
	})
	s.underLoad("changed variable", nil, func() {
		s.setSecretKey("second")
		s.run(s.release, onlyDeploy)
	})
	s.underLoad("changed node setting", s.hosts, func() { s.run(s.release, "-e proxy_hold=50s") })
	for _, h := range s.hosts {
		h.do("grep -x 'proxy-hold: 50s' /etc/lsnode/lsnode.yml")
	}
	s.expectSerialRestarts()
}

// expectSerialRestarts checks that no two nodes were down together during their last restarts.
func (s *ansibleSite) expectSerialRestarts() {
	type outage struct{ start, end int64 } // the hosts share one clock
	var outages []outage
	for _, h := range s.hosts {
		var o outage
		_, err := fmt.Sscan(h.do("for event in Exit Enter; do systemctl show -P Active${event}TimestampMonotonic lsnode; done"), &o.start, &o.end)
		if err != nil || o.start == 0 {
			s.t.Fatalf("%s has not restarted: %v", h.name, err)
		}
		outages = append(outages, o)
	}
	slices.SortFunc(outages, func(a, b outage) int { return cmp.Compare(a.start, b.start) })
	for i, next := range outages[1:] {
		if next.start < outages[i].end {
			s.t.Errorf("the restarts overlap: %v", outages)
		}
	}
}

// deployReleases deploys with the inventory's last host as the primary, and again after the failures.
func (s *ansibleSite) deployReleases() {
	s.create()
	s.makePrimary(s.hosts[2])
	s.deployWorkingRelease()
	s.deployBrokenReleases(crashingRelease, failingMigration)
	s.deployWorkingRelease(onlyDeploy)
}

func (s *ansibleSite) makePrimary(h *host) {
	h.await(curl + "localhost:7480/primary || lsnode switchover --to " + h.name)
	s.awaitHealth()
}

func (s *ansibleSite) deployWorkingRelease(flags ...string) {
	s.underLoad("deploy", nil, func() { s.run(s.build(workingRelease), flags...) })
}

// deployBrokenReleases also changes a variable each time, which must return to its previous value too.
func (s *ansibleSite) deployBrokenReleases(defects ...string) {
	messages := map[string]string{crashingRelease: "this release is broken", failingMigration: "no such table: missing"}
	for _, defect := range defects {
		s.underLoad("failed deploy", s.hosts, func() {
			working := s.secretKey
			s.setSecretKey("undone")
			s.runAndFail(s.build(defect), messages[defect]+".*"+deployFailed, onlyDeploy)
			s.setSecretKey(working)
			s.expectRelease()
		})
	}
}

// interruptDeploys kills the primary's setup during a migration, and later a whole run.
func (s *ansibleSite) interruptDeploys() {
	s.create()
	primary := s.primary()
	s.underLoad("interrupted setup", s.hosts, func() {
		primary.do("touch /srv/app/hold")
		s.startAndAwaitSetup(s.build(workingRelease))
		primary.await("test -e /srv/app/held")
		primary.do(dropSessions + "; rm /srv/app/hold")
		if !strings.Contains(s.awaitOutput(), deployFailed) {
			s.t.Error("the run does not report the failure")
		}
		s.expectRelease()
	})

	// The next run must not take the release that the interrupted one has stored for the previous one.
	s.underLoad("interrupted run", s.hosts, func() {
		s.startAndAwaitSetup(s.build(hangingRelease))
		s.controller.do("systemctl kill --signal KILL playbook")
		for _, h := range s.hosts {
			h.do(dropSessions)
		}
		s.runAndFail(s.build(crashingRelease), deployFailed, onlyDeploy)
		s.expectRelease()
	})
}

// startAndAwaitSetup starts a run, and waits until all hosts have stored its release.
func (s *ansibleSite) startAndAwaitSetup(release string) {
	s.start(release)
	for _, h := range s.hosts {
		h.await(storesRelease(release))
	}
}

// replaceHosts replaces the primary, and then all hosts.
func (s *ansibleSite) replaceHosts() {
	s.create()
	s.replace(s.primary())
	s.runAndFail(s.build(workingRelease), "Add this host with .* /opt/app/"+s.release)
	s.run(s.release)
	s.awaitHealth()
	s.expectCompleteRestore()

	s.replace(slices.Clone(s.hosts)...)
	s.run(s.release)
	s.deployWorkingRelease(onlyDeploy)
}

// upgradeLastHost deploys beside a host with the previous package, and then upgrades that host.
func (s *ansibleSite) upgradeLastHost() {
	old := s.hosts[0]
	s.choosePackage(old, previousPackage)
	s.create()
	primaries := []*host{old}
	if s.execOn == "always" { // an old standby would only store the settings
		primaries = append(primaries, s.hosts[1])
	}
	for _, primary := range primaries {
		s.makePrimary(primary)
		s.deployWorkingRelease(onlyDeploy)
		s.deployBrokenReleases(crashingRelease)
		if primary == old { // an old follower that misses the failure waits for the migration until setup's timeout
			s.deployBrokenReleases(failingMigration)
		}
	}
	const version = "dpkg-query -W lsnode; sha256sum </proc/$(systemctl show -P MainPID lsnode)/exe"
	before := old.do(version)
	s.choosePackage(old, currentPackage)
	s.underLoad("upgrade and deploy", []*host{old}, func() { s.run(s.build(workingRelease)) })
	if after := old.do(version); after == before || after != s.hosts[1].do(version) {
		s.t.Errorf("%s does not run the current package", old.name)
	}
}
