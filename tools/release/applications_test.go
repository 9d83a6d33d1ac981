package main

import (
	"slices"
	"strings"
	"testing"
)

// debianApp describes an unmodified Debian package, and how its operator runs it under lsnode.
type debianApp struct {
	name      string   // in docs/tested.md, and in lower case in testdata/server/applications
	packages  []string // dependencies first, or apt would choose others, such as Apache
	user      string
	service   string   // the unit that the operator enables or replaces, if any
	port      string   // at which users reach the original server
	databases []string // as NAME=PATH; the one named "app" stores the notes
	files     string   // the configuration and key files, as arguments for tar
	notes     string   // a query for the names of all notes
	client    appClient

	follow       func(*deployment) // the manual's path from one server to three
	flags        string            // to add to the manual's flags
	replicaPaths string            // the pattern of the paths that only read
	localReads   bool              // whether followers must serve their own reads
	ownService   bool              // whether the application runs without --exec
}

var debianApps = []debianApp{
	{
		name: "Fossil", packages: []string{"fossil"}, user: "fossil", service: "fossil", port: "3000",
		databases: []string{"app=/srv/fossil/project.fossil"},
		notes:     "SELECT xmsg FROM chat", client: fossilClient{},
		follow: (*deployment).runOnEveryHost, replicaPaths: "/chat-query", localReads: true,
	},
	{
		name: "ntfy", packages: []string{"ntfy"}, user: "_ntfy", service: "ntfy", port: "80",
		databases: []string{"app=/var/cache/ntfy/cache.db", "accounts=/var/lib/ntfy/user.db"},
		files:     "/etc/ntfy " + nginxSite,
		notes:     "SELECT topic FROM messages", client: ntfyClient{},
		follow: (*deployment).runBehindNginx,
	},
	{
		name: "Trac", packages: []string{"trac"}, user: "trac", service: "trac", port: "3000",
		databases: []string{"app=/srv/trac/project/db/trac.db"},
		files:     "--exclude '*trac.db*' /srv/trac",
		notes:     "SELECT name FROM wiki", client: tracClient{},
		follow: (*deployment).runOnPrimary,
	},
	{
		name: "PowerDNS", packages: []string{"pdns-backend-sqlite3"}, user: "pdns", service: "pdns", port: "3000",
		databases: []string{"app=/var/lib/powerdns/pdns.sqlite3"},
		files:     "/etc/powerdns",
		notes:     "SELECT name FROM records", client: powerDNSClient{},
		follow: (*deployment).restartWithHook, flags: "--exec-on always", localReads: true, ownService: true,
	},
	{
		name: "MediaWiki", packages: []string{"nginx", "php-fpm", "php-sqlite3", "mediawiki"}, user: "www-data", port: "80",
		databases: []string{"app=/srv/wiki/wiki.sqlite", "cache=/srv/wiki/wikicache.sqlite",
			"jobs=/srv/wiki/wiki_jobqueue.sqlite", "messages=/srv/wiki/wiki_l10n_cache.sqlite"},
		files: "/etc/mediawiki " + nginxSite,
		notes: "SELECT lower(page_title) FROM page", client: mediaWikiClient{},
		follow: (*deployment).keepPHPFPM, ownService: true,
	},
}

// Each application starts as a working server with data, and follows the manual's commands to three hosts. Users then
// log in, write and read through every host while the primary changes.
//
// No switchover fails a request. Under --exec, a reboot fails none that goes to another host. No fault ends a session
// or loses a confirmed write.
//
// A new application needs a row in this file's table, a client and an installation script.
func TestServersApplications(t *testing.T) {
	var packages []string
	for _, app := range debianApps {
		packages = append(packages, app.packages...)
	}
	files := prepareLabs(t, packages...)
	t.Parallel()
	for _, app := range debianApps {
		t.Run(app.name, func(t *testing.T) {
			d := newDeployment(t, files, app)
			app.follow(d)
			d.awaitHealth()
			d.expectOriginalData()
			d.disturbUsers()
			d.expectOriginalData()
			d.expectCompleteRestore()
		})
	}
}

// disturbUsers switches over to each host, and then reboots and kills the primary.
func (d *deployment) disturbUsers() {
	for range d.hosts {
		next := d.hosts[d.primary().number%len(d.hosts)]
		d.underLoad("switchover to "+next.name, nil, func() { next.do("lsnode switchover --to " + next.name) })
		if d.primary() != next {
			d.t.Fatalf("%s did not stay primary", next.name)
		}
	}

	h := d.primary()
	mayFail := []*host{h}
	if d.ownService {
		mayFail = d.hosts // systemd may stop the application before lsnode has handed over
	}
	d.underLoad("reboot of "+h.name, mayFail, func() {
		h.shutDown()
		h.boot()
	})
	d.killPrimaryNode()
	d.cutPrimaryPower()
}

func (d *deployment) killPrimaryNode() {
	h := d.primary()
	d.underLoad("kill of lsnode on "+h.name, d.hosts, func() {
		h.do(killNode)
		h.dropUnconfirmedCommits()
	})
}

func (d *deployment) cutPrimaryPower() {
	h := d.primary()
	d.underLoad("power failure of "+h.name, d.hosts, func() {
		h.cutPower()
		d.t.Logf("%s has taken over", d.primary().name)
		h.boot()
		h.dropUnconfirmedCommits()
	})
}

// dropUnconfirmedCommits empties the quarantine of a primary that has crashed, so that the health check can pass.
func (h *host) dropUnconfirmedCommits() {
	h.await("lsnode health")
	h.do(`for id in $(lsnode quarantine list --json | sed -n 's/.*"id": "\(.*\)".*/\1/p'); do lsnode quarantine drop --yes $id; done`)
}

// primary waits until a host is the primary, and returns it.
func (d *deployment) primary() (found *host) {
	eventually(d.t, func() (err error) {
		for _, found = range d.hosts {
			if _, err = found.try(curl + "localhost:7480/primary"); err == nil {
				break
			}
		}
		return err
	})
	return found
}

// primaryFirst returns all hosts, beginning with the primary.
func (d *deployment) primaryFirst() []*host {
	i := slices.Index(d.hosts, d.primary())
	return slices.Concat(d.hosts[i:], d.hosts[:i])
}

// awaitHealth waits until all hosts vote, and none reports a problem.
func (d *deployment) awaitHealth() {
	for _, h := range d.hosts {
		h.await(hasThreeVoters + " && lsnode health && lsnode health --cluster")
	}
}

// expectOriginalData reads the original server's note through every host, and checks whose application responds.
func (d *deployment) expectOriginalData() {
	for _, h := range d.hosts {
		want := d.primary()
		if d.localReads {
			want = h
		}
		v := d.newVisitor(h.address + ":80")
		must(d.t, d.client.logIn(v))
		eventually(d.t, func() error {
			must(d.t, d.readNote(v, d.confirmed.list()[0]))
			return v.checkHeader("Lsnode-Node", want.name)
		})
	}
}

// expectCompleteRestore restores every database, and looks for each confirmed note.
func (d *deployment) expectCompleteRestore() {
	h := d.primary()
	for _, database := range d.databases {
		name, _, _ := strings.Cut(database, "=")
		h.do("db=" + name + `; lsnode sync $db --archived; lsnode restore $db -o $db.db
			sqlite3 $db.db 'PRAGMA integrity_check' | grep -x ok`)
	}
	restored, err := h.try("sqlite3 app.db '" + d.notes + "'")
	must(d.t, err)
	confirmed := d.confirmed.list()
	for _, note := range confirmed {
		if !strings.Contains(restored, note) {
			d.t.Errorf("the restored database lacks the confirmed %s", note)
		}
	}
	d.t.Logf("checked %d confirmed notes", len(confirmed))
}
