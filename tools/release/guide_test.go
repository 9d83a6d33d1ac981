package main

import (
	"net/http"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const nginxHosts = "/etc/nginx/conf.d/hosts.conf"

// djangoClient uses the site in testdata/server/applications/django.sh.
type djangoClient struct{}

func (djangoClient) logIn(v *visitor) error {
	_, err := v.get("/login")
	return err
}

// write downloads the note's upload immediately, before Syncthing has copied it to the visitor's host.
func (c djangoClient) write(v *visitor, note, text string) error {
	if _, err := v.send(http.MethodPost, c.path(note), "text/plain", text); err != nil {
		return err
	}
	_, err := v.find("/uploads/"+note, text)
	return err
}

func (djangoClient) path(note string) string { return "/articles/" + note }

// guidedSite is a deployment whose new hosts are prepared only by docs/examples/new-host.sh.
type guidedSite struct {
	*deployment
	offsite       string // the operator's directory for files that outlive the hosts
	syncthingIDs  map[*host]string
	originalNginx string
}

// A Django site with nginx, a socket unit, uploads and a timer follows docs/failover.md and its links, from the first
// backup to uninstalling. After each stage, every host serves all rows and uploads, and only the primary runs the job.
func TestServersFailoverGuide(t *testing.T) {
	packages := strings.Fields(manual(t, "docs/examples/new-host.sh", `packages='(.*)'`))
	files := prepareLabs(t, packages...)
	t.Parallel()
	s := &guidedSite{offsite: t.TempDir(), syncthingIDs: map[*host]string{}}
	s.deployment = newDeployment(t, files, debianApp{
		name: "Django", packages: packages, user: "app", service: "gunicorn.socket gunicorn.service", port: "80",
		databases: []string{"app=/srv/app/app.db"}, client: djangoClient{}, replicaPaths: "/articles/*",
	})
	for _, stage := range []func(){s.finishFirstServer, s.growToThree, s.serveReads, s.deploy, s.replacePrimary, s.recoverAllHosts} {
		stage()
		s.expectCompleteSite(s.primary())
	}
	s.uninstall()
}

func (s *guidedSite) finishFirstServer() {
	h := s.hosts[0]
	s.backUp()
	s.command = manual(s.t, failoverPage, "```shell\n(.*)")
	s.dir = "/opt/app/v1"
	h.do("cat /etc/app.env >>credentials; " + withoutMirror)
	s.syncthingIDs[h] = lastLine(h.do(s.blocks(uploadsPage, "Install Syncthing", 1)[0]))
	h.do(s.blocks(failoverPage, "Check the settings", 1)[0])
	h.do(s.blocks(failoverPage, "Replace the service", 2)[0])

	s.originalNginx = h.read(nginxSite)
	upstream := manual(s.t, nginxPage, `(?s)(upstream lsnode .*?\n})`)
	server := manual(s.t, nginxPage, "(?s)\n(map .*?)}\n```")
	h.write(nginxSite, server+"location /static/ { root /opt/app; }\n"+manual(s.t, uploadsPage, "(?s)```nginx\n(location .*?)```")+"}")
	h.write(nginxHosts, upstream+manual(s.t, uploadsPage, "(?s)```nginx\n(upstream .*?)```"))
	s.reloadNginx(h)
	h.await(curl + "localhost")

	h.do(filledBlocks(s.t, "docs/recipes.md", "One-off commands and cron jobs", 4, "JOB", "cleanup")[3])
	h.do("cp /opt/current/*.deb .\n" + filledBlocks(s.t, failoverPage, "Record the steps outside lsnode", 2, "editor", "ls")[0])
	s.storeSite(h)
}

// withoutMirror makes apt use only the installed packages, because the lab has no route to a mirror.
const withoutMirror = ": >/etc/apt/sources.list"

func lastLine(text string) string { return text[strings.LastIndex(text, "\n")+1:] }

// storeSite updates the guide's directory, and the operator's copy of it.
func (s *guidedSite) storeSite(h *host) {
	h.do(s.blocks(failoverPage, "Record the steps outside lsnode", 2)[1])
	s.copyOut(h, "site")
}

// copyOut saves a directory of a host in s.offsite.
func (s *guidedSite) copyOut(h *host, dir string) {
	h.do("tar -cPf /media/volume/copy.tar " + dir)
	must(s.t, copyFile(filepath.Join(h.dir, "volume", "copy.tar"), filepath.Join(s.offsite, filepath.Base(dir))))
}

// copyIn restores a directory that copyOut has saved.
func (s *guidedSite) copyIn(h *host, dir string) {
	must(s.t, copyFile(filepath.Join(s.offsite, filepath.Base(dir)), filepath.Join(h.dir, "volume", "copy.tar")))
	h.do("tar -xPf /media/volume/copy.tar")
}

// installHost boots a host that has neither lsnode nor the site, and runs the script there.
func (s *guidedSite) installHost(number int) *host {
	h := s.newHost(number, s.t.TempDir())
	s.hosts = append(s.hosts, h)
	s.copyIn(h, "site")
	s.syncthingIDs[h] = lastLine(h.do(withoutMirror + "\n" + s.blocks(failoverPage, "Prepare the new hosts", 3)[0]))
	return h
}

// connectHosts passes the current list to every host, and waits until all have the oldest host's uploads.
func (s *guidedSite) connectHosts() {
	var list []string
	for _, h := range s.hosts {
		list = append(list, h.address+"="+s.syncthingIDs[h])
	}
	steps := filledBlocks(s.t, failoverPage, "Prepare the new hosts", 3, "10.0.0.1=ID1 10.0.0.2=ID2 10.0.0.3=ID3", strings.Join(list, " "))
	for _, h := range s.hosts {
		h.do(steps[1])
	}
	s.hosts[0].await(withLocalPath + steps[2])
}

// joinAndDrill joins new hosts, and makes each the primary while users work.
func (s *guidedSite) joinAndDrill(hosts ...*host) {
	for _, h := range hosts {
		h.do(filledBlocks(s.t, failoverPage, "Join and test the hosts", 2, "FIRST-HOST", s.hosts[0].address)[0])
	}
	s.awaitHealth()
	for _, h := range hosts {
		s.underLoad("drill of "+h.name, nil, func() { h.do("lsnode drill --yes --switchover --to " + h.name) })
	}
}

func (s *guidedSite) growToThree() {
	s.installHost(2)
	s.installHost(3)
	s.connectHosts()
	s.joinAndDrill(s.hosts[1:]...)
}

func (s *guidedSite) serveReads() {
	for _, h := range slices.Backward(s.primaryFirst()) {
		h.do(s.blocks(failoverPage, "Serve reads on every host", 1)[0])
	}
	s.localReads = true
	s.expectOriginalData()
}

func (s *guidedSite) deploy() {
	s.dir = "/opt/app/v2"
	for _, h := range s.hosts {
		h.do("cp -r /opt/app/v1 " + s.dir)
	}
	s.underLoad("deploy", nil, func() {
		for _, h := range s.primaryFirst() {
			h.do(s.blocks("docs/deploy.md", "Deploy a release", 3)[0])
		}
	})
}

// replacePrimary replaces a dead primary with a host that has another address.
func (s *guidedSite) replacePrimary() {
	hosts := s.primaryFirst()
	dead := hosts[0]
	dead.await(withLocalPath + "sync-uploads wait") // a crash may lose the last second's uploads
	dead.destroy()
	s.hosts = hosts[1:]
	s.hosts[0].await(filledBlocks(s.t, operationsPage, "Replace a host", 1, "NAME", dead.name)[0])
	s.storeSite(s.hosts[0])
	h := s.installHost(4)
	s.connectHosts()
	s.joinAndDrill(h)
}

func (s *guidedSite) recoverAllHosts() {
	s.primary().do("lsnode sync app --archived")
	s.copyOut(s.primary(), uploadsDir)
	for _, h := range s.hosts {
		h.destroy()
	}
	s.hosts = nil
	for number := 1; number <= 3; number++ {
		s.installHost(number)
	}
	s.copyIn(s.hosts[0], uploadsDir)
	s.connectHosts()
	s.hosts[0].do("cd site; " + s.blocks(archivePage, "Disaster recovery", 2)[0])
	s.joinAndDrill(s.hosts[1:]...)
	s.expectOriginalData()
}

// uninstall returns to the application's own service, on a host that has never run it, and clears the other hosts.
func (s *guidedSite) uninstall() {
	steps := filledBlocks(s.t, "docs/install.md", "Uninstall", 4, "JOB", "cleanup", "APPSERVICE", s.service, "apt purge", "apt purge -y")
	hosts := s.primaryFirst()
	primary, retired := hosts[0], hosts[1:]
	for _, h := range hosts {
		h.await(withLocalPath + steps[0])
	}
	primary.write(nginxSite, s.originalNginx)
	primary.do("rm " + nginxHosts + "; sed -i s/v1/v2/ /etc/systemd/system/gunicorn.service")

	// A line's comment says on which hosts it runs.
	selected := map[string][]*host{"": hosts, "# on the primary": {primary}, "# on the other hosts": retired}
	comment := regexp.MustCompile(`# on the (primary|other hosts)`)
	for line := range strings.Lines(strings.Join(steps[1:], "\n")) {
		for _, h := range slices.Backward(selected[comment.FindString(line)]) {
			h.do(line)
		}
	}
	for _, h := range retired {
		h.do("! systemctl is-active syncthing-uploads cleanup.timer")
		h.do("rm -r /srv/app/app.db* " + uploadsDir + "/*")
	}
	s.hosts = hosts[:1]
	s.expectCompleteSite(primary)
}

// expectCompleteSite checks the release, the static files, the rows, the uploads and the job on every host.
func (s *guidedSite) expectCompleteSite(primary *host) {
	for _, h := range s.hosts {
		v := s.newVisitor(h.address + ":80")
		must(s.t, s.client.logIn(v))
		must(s.t, s.writeAndRead(v))
		pages := map[string]string{"/": s.dir, "/static/site.css": "body"}
		for _, note := range s.confirmed.list() {
			pages[s.client.path(note)] = noteText(note)
			pages["/uploads/"+note] = noteText(note)
		}
		for path, want := range pages {
			if _, err := v.find(path, want); err != nil {
				s.t.Fatalf("%s through %s: %v", path, h.name, err)
			}
		}
		h.do("systemctl is-enabled cleanup.timer; rm -f /tmp/job-started; systemctl start cleanup.service")
		if _, err := h.try("test -e /tmp/job-started"); (err == nil) != (h == primary) {
			s.t.Errorf("%s is the primary, and the job ran on %s: %t", primary.name, h.name, err == nil)
		}
	}
}
