package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
)

const (
	deployFailed  = "The deploy has failed"
	deployRefused = "already being restarted; wait if it may be migrating"

	// dropSessions kills the commands that Ansible runs on a host, including setup, and accepts new connections.
	// It spares the listener, because the playbook reconnects immediately. Some processes exit before their signal.
	dropSessions = `sessions=$(grep -ls '/ssh.service$' /proc/[0-9]*/cgroup | cut -d/ -f3 | grep -vx "$(systemctl show -P MainPID ssh)")
		kill -KILL ${sessions:?} || true`
)

// The manual's playbook runs with Debian's Ansible, while users write and read through every host.
//
// A deploy with a migration fails no request. A release that fails on the primary reaches no other host. After any failure or
// interruption, every host is on the previous release. Nodes restart one at a time, and no confirmed write is lost.
func TestServersAnsible(t *testing.T) {
	files := prepareLabs(t, append([]string{"ansible-core", "openssh-server", "python3-apt"}, frameworks["Django"].app.packages...)...)
	t.Parallel()
	t.Run("visitors", func(t *testing.T) {
		t.Parallel()
		s := newDjangoSite(t, files, false) // no other host could serve the reads
		s.create()
		s.deployUnnoticed()
		s.expectCompleteRestore()
	})
	t.Run("django", func(t *testing.T) {
		t.Parallel()
		s := newDjangoSite(t, files, true)
		s.create()
		s.deployBrokenReleases()
		s.repairFailedWrites()
		s.recoverAllHosts()
		s.expectCompleteRestore()
	})
	for execOn, localReads := range map[string]bool{"primary": false, "always": true} {
		for name, scenario := range map[string]func(*ansibleSite){
			"settings":      (*ansibleSite).changeSettings,
			"releases":      (*ansibleSite).deployReleases,
			"interruptions": (*ansibleSite).interruptDeploys,
			"replacements":  (*ansibleSite).replaceHosts,
			"upgrade":       (*ansibleSite).upgradeLastHost,
		} {
			t.Run(execOn+"/"+name, func(t *testing.T) {
				t.Parallel()
				s := newAnsibleSite(t, files, localReads)
				scenario(s)
				s.expectCompleteRestore()
			})
		}
	}
}

// changeSettings starts from one host's database, repeats the first run, and then changes a variable, a node setting and
// the replica paths.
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

	s.localReads = !s.localReads
	s.underLoad("changed replica paths", s.hosts, func() { s.run(s.release, "-e proxy_hold=50s") })
	s.expectOriginalData()
	if !s.localReads {
		s.primaryFirst()[1].do("grep -xF 'proxy-replica-paths: []' /etc/lsnode/lsnode.yml && ! " + getDirectly)
	}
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
	primary, follower := s.hosts[2], s.hosts[0]
	if s.localReads {
		s.runAndFail(s.build(failsOn(follower)), "this host lacks a library.*"+deployFailed, onlyDeploy)
		s.expectRelease()
	} else { // another tool leaves the last broken release on a standby
		deploy := fmt.Sprintf("lsnode setup --exec-dir /opt/app/v%d --await", s.releases)
		primary.do("! " + deploy)
		follower.do(deploy)
		s.awaitAlarm("failed-release")
	}
	s.run(s.build(workingRelease), onlyDeploy)
	s.awaitHealth()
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
			s.expectUntouched(s.primaryFirst()[1:], func() {
				s.runAndFail(s.build(defect), messages[defect]+".*"+deployFailed, onlyDeploy)
			})
			s.setSecretKey(working)
			s.expectRelease()
		})
	}
}

// interruptDeploys kills the primary's setup during a migration, and later a whole run. No run may end the process
// of the deploy that continues.
func (s *ansibleSite) interruptDeploys() {
	s.create()
	primary := s.primary()
	s.underLoad("interrupted setup", s.hosts, func() {
		primary.do("touch /srv/app/hold")
		s.start(s.build(workingRelease))
		primary.await("test -e /srv/app/held")
		migration := primary.read("/srv/app/held")
		primary.do(dropSessions)
		if !strings.Contains(s.awaitOutput(), deployRefused) {
			s.t.Error("the run does not print the refusal")
		}
		s.runAndFail(s.release, "application: restarting", "--skip-tags health")
		primary.do("kill -0 " + migration + "; rm /srv/app/hold")
		primary.await("! lsnode status | grep restarting")
		s.run(s.release, onlyDeploy)
	})

	// The next run must not take the release that the interrupted one has stored for the previous one.
	s.underLoad("interrupted run", s.hosts, func() {
		hanging := s.build(hangingRelease)
		s.start(hanging)
		primary.await(storesRelease(hanging))
		s.controller.do("systemctl kill --signal KILL playbook")
		primary.do(dropSessions)
		crashing := s.build(crashingRelease)
		advice := s.runAndFail(crashing, deployRefused+`.*?(kill \d+)`, onlyDeploy)
		primary.do(advice)
		s.runAndFail(crashing, deployFailed, onlyDeploy)
		s.expectRelease()
	})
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

// upgradeLastHost deploys beside a host with the previous package, and then upgrades that host. The site starts with one port, and
// gets its second one last.
func (s *ansibleSite) upgradeLastHost() {
	old := s.hosts[0]
	s.onePort = true
	s.choosePackage(old, previousPackage)
	s.create()
	primaries := []*host{old}
	if s.localReads { // an old standby would only store the settings
		primaries = append(primaries, s.hosts[1])
	}
	for _, primary := range primaries {
		s.makePrimary(primary)
		s.deployWorkingRelease(onlyDeploy)
		s.deployBrokenReleases(crashingRelease, failingMigration)
	}
	const version = "dpkg-query -W lsnode; sha256sum </proc/$(systemctl show -P MainPID lsnode)/exe"
	before := old.do(version)
	s.choosePackage(old, currentPackage)
	s.underLoad("upgrade and deploy", []*host{old}, func() { s.run(s.build(workingRelease)) })
	if after := old.do(version); after == before || after != s.hosts[1].do(version) {
		s.t.Errorf("%s does not run the current package", old.name)
	}
	s.onePort = false
	s.underLoad("second port", s.hosts, func() { s.run(s.build(workingRelease)) })
	s.deployWorkingRelease(onlyDeploy)
}
