package main

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	failoverPage = "docs/failover.md"
	nginxPage    = "docs/nginx.md"
	nginxSite    = "/etc/nginx/sites-available/default"
)

var (
	databaseFlags = regexp.MustCompile(`( --db \S+)+`)
	proxyFlag     = regexp.MustCompile(`--proxy :\S+`)
)

// deployment takes a Debian application from one server to three, with the commands that the manual prints.
type deployment struct {
	*lab
	debianApp
	hosts        []*host
	command, dir string // from the application's unit
	confirmed    notebook
}

// newDeployment starts the original server, on which a user has written one note.
func newDeployment(t *testing.T, files labFiles, app debianApp) *deployment {
	d := &deployment{lab: newLab(t, files), debianApp: app}
	d.serveArchive()
	h := d.provision("prepare; create")
	h.do("dpkg-query -W " + strings.Join(app.packages, " "))
	h.write("credentials", credentials)
	d.enableService(h)
	v := d.newVisitor(h.address + ":" + app.port)
	eventually(t, func() error { return app.client.logIn(v) })
	must(t, d.writeAndRead(v))
	return d
}

// provision boots another host, and calls functions of the application's script there.
func (d *deployment) provision(functions string) *host {
	h := d.newHost(len(d.hosts)+1, d.installed)
	d.hosts = append(d.hosts, h)
	d.call(h, functions)
	return h
}

// call runs functions of the application's script on a host.
func (d *deployment) call(h *host, functions string) {
	h.do(fmt.Sprintf("PASSWORD=%s; cd /opt/test/applications; . ./common.sh; . ./%s.sh; %s",
		password, strings.ToLower(d.debianApp.name), functions))
}

func (d *deployment) enableService(h *host) {
	if d.service != "" {
		h.do("systemctl --quiet enable --now " + d.service)
	}
}

// blocks returns the commands of a section of the manual, with the application's values, databases and further flags.
func (d *deployment) blocks(page, section string, count int) []string {
	blocks := filledBlocks(d.t, page, section, count, "APPUSER", d.user, "APPSERVICE", d.service, "APPDIR", d.dir,
		"COMMAND", d.command, "/articles/*", d.replicaPaths, "restart site", "restart "+d.service)
	for i, block := range blocks {
		block = databaseFlags.ReplaceAllString(block, " --db "+strings.Join(d.databases, " --db "))
		blocks[i] = proxyFlag.ReplaceAllString(block, "$0 "+d.flags)
	}
	return blocks
}

// copyUnitSettings reads the command, the directory and the environment from the application's unit.
func (d *deployment) copyUnitSettings() {
	h := d.hosts[0]
	show := func(key string) string { return "systemctl cat " + d.service + " | sed -n 's/^" + key + "=//p'" }
	d.command = h.do(show("ExecStart"))
	d.dir = h.do(show("WorkingDirectory") + " | grep . || echo /")
	h.do(show("Environment") + " >>credentials")
}

// addHosts provisions two more hosts, copies the first server's settings and files to them, and calls join.
func (d *deployment) addHosts(join func(*host)) {
	first := d.hosts[0]
	first.do(exportCommand(d.t) + "; tar -cPf /media/volume/files.tar " + exportedFile + " " + d.files)
	for range 2 {
		h := d.provision("prepare")
		must(d.t, copyFile(filepath.Join(first.dir, "volume", "files.tar"), filepath.Join(h.dir, "volume", "files.tar")))
		h.do("tar -xPf /media/volume/files.tar")
		join(h)
	}
}

// backUp runs the README's commands for one server.
func (d *deployment) backUp() {
	d.hosts[0].do(d.blocks("README.md", "Back up and restore one server", 2)[0])
}

// join runs the README's command for a new host.
func (d *deployment) join(h *host) { h.do(d.blocks("README.md", "Fail over", 4)[1]) }

func (d *deployment) joinBehindNginx(h *host) {
	d.join(h)
	d.reloadNginx(h)
}

func (d *deployment) reloadNginx(h *host) {
	h.do(d.blocks(nginxPage, "Send requests through lsnode", 1)[0])
}

// runOnPrimary follows the README to the end of "Fail over".
func (d *deployment) runOnPrimary() {
	d.backUp()
	d.copyUnitSettings()
	d.hosts[0].do(d.blocks("README.md", "Fail over", 4)[0])
	d.addHosts(d.join)
}

// runOnEveryHost continues with the README's next section.
func (d *deployment) runOnEveryHost() {
	d.runOnPrimary()
	for _, h := range slices.Backward(d.hosts) { // the primary last
		d.awaitHealth()
		h.do(d.blocks("README.md", "Serve reads on every host", 1)[0])
	}
}

// restartWithHook follows the guide's link for an application that keeps its service.
func (d *deployment) restartWithHook() {
	const page = "docs/applications.md"
	rule := strings.NewReplacer(`"app"`, `"`+d.user+`"`, "site.service", d.service+".service").
		Replace(manual(d.t, page, "(?s)```js\n(polkit.*?)```"))
	setHook := d.blocks(page, "An application in its own service", 1)[0]
	first := d.hosts[0]
	d.backUp()
	first.write(polkitRules, rule)
	first.do(setHook)
	d.addHosts(func(h *host) {
		h.write(polkitRules, rule)
		d.join(h)
		d.enableService(h)
	})
}

// runBehindNginx follows docs/failover.md, and takes the way back once.
func (d *deployment) runBehindNginx() {
	first := d.hosts[0]
	d.backUp()
	d.copyUnitSettings()
	first.do(d.blocks(failoverPage, "Check the settings", 1)[0])
	steps := d.blocks(failoverPage, "Replace the service", 2)
	replace, enableOwnService := steps[0], steps[1]
	first.do(first.failFirstCommand(replace))
	for _, step := range []string{enableOwnService, replace} {
		first.do(step)
		eventually(d.t, func() error { return d.client.logIn(d.newVisitor(first.address + ":80")) })
	}
	d.configureNginx("")
	d.addHosts(d.joinBehindNginx)
}

// keepPHPFPM follows the section of docs/nginx.md for PHP.
func (d *deployment) keepPHPFPM() {
	first := d.hosts[0]
	d.backUp()
	startProxy := d.blocks(nginxPage, "php-fpm", 1)[0]
	first.do(startProxy)
	d.configureNginx(manual(d.t, nginxPage, "(?s)## php-fpm.*?```nginx\n(.*?)```"))
	d.addHosts(d.joinBehindNginx)
	d.awaitHealth()
	d.expectTransparentNginx()
}

// configureNginx installs the manual's public server block on the first server, together with an inner one.
func (d *deployment) configureNginx(inner string) {
	d.hosts[0].write(nginxSite, manual(d.t, nginxPage, "(?s)```nginx\n(.*?)```")+inner)
	d.reloadNginx(d.hosts[0])
}

// expectTransparentNginx checks that PHP sees the visitor's address and URL, that a large upload arrives, and that
// nginx redirects to the public port.
func (d *deployment) expectTransparentNginx() {
	d.primary().write("/var/www/app/request.php", `<?php extract($_SERVER);
		echo "$REMOTE_ADDR $REQUEST_SCHEME://$SERVER_NAME:$SERVER_PORT ", strlen(file_get_contents("php://input"));`)
	for _, h := range d.hosts {
		request := curl + "--connect-to ::" + h.address + " " + siteURL
		upload := "head -c 2000000 /dev/zero | " + request + "/request.php -H 'X-Real-IP: 192.0.2.1' --data-binary @-"
		redirect := request + "/skins -o /dev/null -w '%{redirect_url}'"
		for script, want := range map[string]string{upload: labAddress + " " + siteURL + ":80 2000000", redirect: siteURL + "/skins/"} {
			if got, _ := d.try(script); got != want {
				d.t.Errorf("%s prints %q, want %q", script, got, want)
			}
		}
	}
}
