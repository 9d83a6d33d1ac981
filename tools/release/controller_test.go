package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// The ways in which a release differs from a working one, as commands in its directory.
const (
	workingRelease   = "true"
	crashingRelease  = "echo 'echo this release is broken; exit 1' >bin/server"
	hangingRelease   = "cp bin/worker bin/server"
	failingMigration = "echo 'INSERT INTO missing VALUES (1);' >>migrations/$release.sql"
)

// failsOn returns the defect of a release that crashes on one host only.
func failsOn(h *host) string {
	return `mv bin/server bin/working; cp bin/worker bin/server
		sed -i '2c test $(uname -n) != ` + h.name + ` && exec bin/working "$@"; echo this host lacks a library; exit 1' bin/server`
}

// onlyDeploy halves the duration of a run.
const onlyDeploy = "--skip-tags node"

// getDirectly prints the home page of a host's own application, on whichever port that listens.
const getDirectly = "{ " + curl + "--connect-to ::localhost:3000 " + siteURL + " || " + curl + "--connect-to ::localhost:3001 " + siteURL + "; }"

// ansibleSite is a deployment that only the manual's playbook changes. A fourth host runs Ansible, and reaches the
// others over SSH. By default, the application is the one in testdata/server/applications/ansible.
type ansibleSite struct {
	*deployment
	controller *host
	publicKey  string
	template   string // the controller's directory from which releases are built
	// homePage returns the pattern for the home page of the last successful release.
	homePage  func() string
	release   string // the last one that a run has deployed successfully
	secretKey string
	releases  int  // how many have been built
	onePort   bool // the runs override the playbook's ports
}

// newAnsibleSite boots the controller and three hosts without lsnode. The hosts get the current package, unless the
// test chooses another one before it calls create. With localReads, the playbook lists replica paths.
func newAnsibleSite(t *testing.T, files labFiles, localReads bool) *ansibleSite {
	app := debianApp{client: frameworkClient{}, databases: []string{"app"}, notes: "SELECT name FROM notes", localReads: localReads}
	s := &ansibleSite{deployment: &deployment{lab: newLab(t, files), debianApp: app}, template: "/opt/test/applications/ansible"}
	s.homePage = func() string { return "^" + s.release + " " + s.secretKey + "$" }
	s.serveArchive()
	s.controller = s.newHost(maxHosts, t.TempDir())
	s.publicKey = s.controller.do("mkdir -p files host_vars .ssh; ssh-keygen -qt ed25519 -N '' -f .ssh/id_ed25519; cat .ssh/*.pub")
	s.controller.write("ansible.yml", manual(t, "docs/examples/ansible.yml", "(?s)(.*)"))
	s.controller.write("ansible.cfg", "[defaults]\ninventory=inventory\nremote_user=root\nhost_key_checking=false\n"+
		"interpreter_python=/usr/bin/python3\ntimeout=60\n[ssh_connection]\npipelining=true\n"+
		"ssh_common_args=-o UserKnownHostsFile=/dev/null")
	s.controller.write("token", s.controller.do(manual(t, "docs/install.md", "`(echo \"lsn1-.*?)`")))
	s.setSecretKey("first")
	inventory := "[web]"
	for number := 1; number <= 3; number++ {
		h := s.emptyHost(number)
		s.hosts = append(s.hosts, h)
		s.choosePackage(h, currentPackage)
		inventory += fmt.Sprintf("\n%s ansible_host=%s", h.name, h.address)
	}
	s.controller.write("inventory", inventory)
	return s
}

// emptyHost boots a host that admits the controller. The lab has no Debian mirror, so apt gets no sources.
func (s *ansibleSite) emptyHost(number int) *host {
	h := s.newHost(number, s.t.TempDir())
	h.do("rm -r /etc/apt/sources.list /var/lib/apt/lists/*; mkdir -p .ssh")
	h.write(".ssh/authorized_keys", s.publicKey)
	return h
}

// replace destroys hosts, and boots empty ones with the same names and addresses.
func (s *ansibleSite) replace(hosts ...*host) {
	for _, h := range hosts {
		h.destroy()
	}
	for _, h := range hosts {
		s.hosts[h.number-1] = s.emptyHost(h.number)
	}
	s.controller.do("for socket in .ansible/cp/*; do ssh -S $socket -O exit unused || true; done") // they would hang
}

// choosePackage selects the package that the next run installs on a host.
func (s *ansibleSite) choosePackage(h *host, name string) {
	s.controller.do("echo deb: " + h.packageDir(name) + "/*.deb >host_vars/" + h.name)
}

// setSecretKey writes the vault, with a value for the application's variable.
func (s *ansibleSite) setSecretKey(key string) {
	s.secretKey = key
	s.controller.write("vault.yml", fmt.Sprintf("{vault_s3_id: lsnodetest, vault_s3_key: lsnodetestsecret, vault_token: %s, vault_secret_key: %s}",
		s.controller.read("token"), key))
}

// build packs a new release with the given defect, and returns its name. Each release of the default application has
// a migration of its own.
func (s *ansibleSite) build(defect string) string {
	s.releases++
	release := fmt.Sprint("v", s.releases)
	s.controller.do("release=" + release + "; cp -r " + s.template + ` $release; cd $release
		test ! -d migrations || echo "ALTER TABLE notes ADD $release;" >migrations/$release.sql
		` + defect + "; tar -czf ../files/$release.tgz .")
	return release
}

// playbookCommand returns the command that runs the playbook. The long hold allows for a busy machine.
func (s *ansibleSite) playbookCommand(release string, flags ...string) string {
	if s.localReads {
		flags = append(flags, `-e '{"replica_paths": ["/", "/articles/*"]}'`)
	}
	if s.onePort {
		flags = append(flags, "-e ports=3000")
	}
	return fmt.Sprintf(`env LC_ALL=C.UTF-8 ansible-playbook ansible.yml -e "archive=%s proxy_hold=55s release=%s" %s`,
		archiveURL("site"), release, strings.Join(flags, " "))
}

// run runs the playbook, which must succeed, and returns its output.
func (s *ansibleSite) run(release string, flags ...string) string {
	s.t.Helper()
	out := s.controller.do(s.playbookCommand(release, flags...))
	s.release = release
	s.expectRelease()
	return out
}

// runAndFail runs the playbook, which must fail with output that matches a pattern, and without Ansible's JSON of a command.
// It returns the pattern's last group.
func (s *ansibleSite) runAndFail(release, pattern string, flags ...string) string {
	s.t.Helper()
	out := s.controller.do("! " + s.playbookCommand(release, flags...))
	match := regexp.MustCompile("(?s)" + pattern).FindStringSubmatch(out)
	if match == nil {
		s.t.Fatalf("the failed run's output lacks %s", pattern)
	}
	if strings.Contains(out, "stderr_lines\":") {
		s.t.Error("the failed run prints a command's output as JSON")
	}
	return match[len(match)-1]
}

// start runs a deploy in the background, as the unit "playbook".
func (s *ansibleSite) start(release string) {
	s.controller.do("systemd-run --unit playbook --collect --same-dir " + s.playbookCommand(release, onlyDeploy))
}

// awaitOutput waits until the background run has ended, and returns its output.
func (s *ansibleSite) awaitOutput() string {
	s.controller.await("! systemctl is-active playbook")
	return s.controller.do("journalctl --sync; journalctl -u playbook -o cat")
}

// create runs the playbook for the first time, and writes one note.
func (s *ansibleSite) create() {
	s.run(s.build(workingRelease))
	must(s.t, s.writeAndRead(s.newVisitor(s.hosts[0].address+":80")))
}

// expectRelease checks, without waiting, that every host stores and serves the last successful release, and has no
// unfinished deploy.
func (s *ansibleSite) expectRelease() {
	s.t.Helper()
	for _, h := range s.hosts {
		h.do(storesRelease(s.release) + "; test ! -e undo-deploy.sh; test ! -e /etc/lsnode/lsnode.yml.previous")
		_, err := s.newVisitor(h.address+":80").find("/", s.homePage())
		must(s.t, err)
		if s.localReads {
			h.do(getDirectly + " | grep '" + s.homePage() + "'")
		}
	}
}

// storesRelease returns a command that succeeds if the host's settings name a release.
func storesRelease(release string) string {
	return "grep -x 'exec-dir: /opt/app/" + release + "' /etc/lsnode/lsnode.yml"
}

// expectUntouched calls deploy, and checks that it has not rewritten the settings of the given hosts.
func (s *ansibleSite) expectUntouched(hosts []*host, deploy func()) {
	s.t.Helper()
	const modified = "stat -c %y /etc/lsnode/lsnode.yml"
	var before []string
	for _, h := range hosts {
		before = append(before, h.do(modified))
	}
	deploy()
	for i, h := range hosts {
		if h.do(modified) != before[i] {
			s.t.Errorf("the release has reached %s", h.name)
		}
	}
}

// awaitAlarm waits until the cluster's health check reports a problem with the given code.
func (s *ansibleSite) awaitAlarm(code string) {
	s.t.Helper()
	s.primary().await(`lsnode health --cluster --json | grep '"code": "` + code + `"'`)
}
