package main

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// reader follows the manual from one server to several. Unlike an operator, a reader runs only the printed commands, with
// all their flags and no others, and repeats none. Users reach the hosts directly, without the lab's load balancer.
type reader struct {
	*site
	public []string // the addresses at which the site must accept writes

	// The README's code blocks.
	backUp, prepare, addHost, tryFailover, serveHTTPS, everyHost, addReplica, joinReplica string

	// The failover guide's code blocks for a live site.
	checkFlags, enableOwnService string
}

// codeBlocks returns the unmarked code blocks of a page's section, with the values for site.py. There must be count of them.
func codeBlocks(t *testing.T, page, section string, count int) []string {
	t.Helper()
	return filledBlocks(t, page, section, count,
		"APPUSER", "app", "APPSERVICE", "site", "APPDIR", "/opt/test", "COMMAND", "exec python3 -I site.py")
}

// filledBlocks is like codeBlocks for any application. It takes pairs of a placeholder and its value.
func filledBlocks(t *testing.T, page, section string, count int, pairs ...string) (blocks []string) {
	t.Helper()
	values := strings.NewReplacer(append(pairs, "FIRST-HOST", "10.0.0.1", "HOST1", "10.0.0.1", "s3://BUCKET/PREFIX", archiveURL("site"))...)
	text := manual(t, page, `(?s)\n## `+section+`\n(.*?)(?:\n## |$)`)
	for _, match := range regexp.MustCompile("(?s)```(\\w*)\n(.*?)\n```").FindAllStringSubmatch(text, -1) {
		if match[1] == "" {
			blocks = append(blocks, values.Replace(match[2]))
		}
	}
	if len(blocks) != count {
		t.Fatalf("the section %q of %s has the blocks %q, want %d", section, page, blocks, count)
	}
	return blocks
}

func newReader(t *testing.T, files labFiles) *reader {
	failOver := codeBlocks(t, "README.md", "Fail over", 4)
	replica := codeBlocks(t, "README.md", "Add a read replica", 2)
	return &reader{
		site:    newSite(t, files, 0o600),
		backUp:  codeBlocks(t, "README.md", "Back up and restore one server", 2)[0],
		prepare: failOver[0], addHost: failOver[1], tryFailover: failOver[2], serveHTTPS: failOver[3],
		everyHost:  codeBlocks(t, "README.md", "Serve reads on every host", 1)[0],
		addReplica: replica[0], joinReplica: replica[1],

		checkFlags:       strings.Replace(codeBlocks(t, failoverPage, "Check the settings", 1)[0], ":8080=", ":80=", 1),
		enableOwnService: codeBlocks(t, failoverPage, "Replace the service", 2)[1],
	}
}

// Every path through the README leaves a site that accepts writes after each step, even if lsnode then restarts on any host.
func TestServersReadme(t *testing.T) {
	files := prepareLabs(t)
	t.Parallel()
	for name, path := range map[string]func(*reader){
		"in order":           (*reader).followInOrder,
		"way back":           (*reader).goBackAndRetry,
		"only read replicas": (*reader).addOnlyReadReplicas,
		"own service":        (*reader).keepOwnService,
		"existing cluster":   (*reader).changeExistingCluster,
	} {
		t.Run(name, func(t *testing.T) {
			r := newReader(t, files)
			r.backUpFirstServer()
			path(r)
		})
	}
}

func (r *reader) backUpFirstServer() {
	h := r.provisionFirst(currentPackage)
	h.do(r.backUp)
	must(r.t, hasRows(h.do("sqlite3 copy.db 'SELECT n FROM notes'"), 0))
	r.token = h.do(readToken)
	r.public = []string{h.address + ":3000"}
	r.restartEachNode()
}

// followInOrder runs the application on the primary only, and then on every host.
func (r *reader) followInOrder() {
	r.hosts[0].do(r.checkFlags)
	r.expectWrites()
	r.primaryOnly = true
	r.growToThree(r.prepare, r.join)

	// The first drill makes the primary a follower, where the second must run. --yes answers their questions.
	r.primary.do(strings.NewReplacer("NAME", r.others(r.primary)[0].name, "drill", "drill --yes").Replace(r.tryFailover))
	for _, h := range r.hosts {
		h.await("lsnode health")
	}
	r.restartEachNode()

	for _, h := range append(r.others(r.primary), r.primary) {
		h.do(r.everyHost)
		r.expectWrites()
	}
	r.primaryOnly = false
	r.restartEachNode()

	r.addWithOwnService(r.addReplica)
	r.restartEachNode()
}

// goBackAndRetry returns to the application's own service after a mistyped command, with the backups still running.
func (r *reader) goBackAndRetry() {
	h := r.hosts[0]
	h.do(r.checkFlags)
	h.do(h.failFirstCommand(r.prepare))
	h.do(r.enableOwnService)
	r.expectWorking()
	h.do("! curl -s localhost:80") // the old service may need that port
	h.do("test ! -e " + plainDropIn)

	h.do(r.prepare)
	r.publishProxies()
	r.restartEachNode()
}

// failFirstCommand runs a host's first setup with --exec, but with a mistyped program. It returns the way back that setup prints.
func (h *host) failFirstCommand(setup string) string {
	t := h.lab.t
	t.Helper()
	out, err := h.try(strings.Replace(setup, "--exec '", "--exec 'mistyped && ", 1))
	if err == nil {
		t.Fatalf("setup reports that a mistyped command works: %s", out)
	}
	t.Log(out)
	wayBack, err := extract(out, `\bcp .*lsnode setup`)
	must(t, err)
	return wayBack
}

func (r *reader) addOnlyReadReplicas() {
	r.addWithOwnService(r.addReplica)
	h := r.provision(currentPackage)
	h.runAsRoot(r.joinReplica)
	h.startApplication()
	r.restartEachNode()
}

// keepOwnService follows the guide's link for an application that keeps its service.
func (r *reader) keepOwnService() {
	prepare := codeBlocks(r.t, "docs/applications.md", "An application in its own service", 1)[0]
	r.growToThree(prepare+"\n"+exportCommand(r.t), func(h *host) {
		r.join(h)
		h.startApplication()
	})
}

// changeExistingCluster adds the flags to three hosts that lack them, the primary last, as docs/configure.md says.
func (r *reader) changeExistingCluster() {
	for range 2 {
		h := r.provision(currentPackage)
		r.join(h)
		h.startApplication()
	}
	r.expectWorking()
	for _, h := range append(r.others(r.primary), r.primary) {
		r.expectWrites()
		h.do(r.prepare)
	}
	r.primaryOnly = true
	r.publishProxies()
	r.restartEachNode()
}

// join copies the first server's exported file to a new host, and runs the README's command there.
func (r *reader) join(h *host) {
	h.write(exportedFile, r.hosts[0].read(exportedFile))
	h.do(r.addHost)
}

func (r *reader) addWithOwnService(commands string) {
	h := r.provision(currentPackage)
	h.do(commands)
	h.startApplication()
}

// growToThree prepares the first server for failover, and then joins two hosts.
func (r *reader) growToThree(prepare string, join func(*host)) {
	r.hosts[0].do(prepare)
	r.publishProxies()
	r.restartEachNode()
	for range 2 {
		join(r.provision(currentPackage))
		r.publishProxies()
		r.restartEachNode()
	}
}

// publishProxies points the site's DNS name at every host.
func (r *reader) publishProxies() {
	r.public = nil
	for _, h := range r.hosts {
		r.public = append(r.public, h.address)
	}
}

// restartEachNode restarts lsnode on one host at a time. As soon as that host is ready, writes must succeed.
func (r *reader) restartEachNode() {
	r.t.Helper()
	r.entrance = r.public[0]
	r.expectWrites()
	r.expectWorking() // also reads on each follower, which leaves the application's connection read-only
	for _, h := range r.hosts {
		h.do("systemctl restart '*lsnode.service'") // the package's unit, or that of runAsRoot
		h.await("lsnode health")
		r.expectWrites()
		r.expectWorking()
	}
}

// expectWrites sends one write request to each public address, without a retry.
func (r *reader) expectWrites() {
	r.t.Helper()
	for _, address := range r.public {
		r.do(fmt.Sprintf("%s-X POST %s/0", curl, address))
	}
}

// A host that has joined under another database name serves the site once it has followed the manual's correction.
func TestServersCorrectedName(t *testing.T) {
	r := newReader(t, prepareLabs(t))
	t.Parallel()
	r.backUpFirstServer()
	r.hosts[0].do(r.prepare)
	r.primaryOnly = true

	h := r.provision(currentPackage)
	h.do("lsnode setup --user app --db other=/srv/app/app.db --env credentials --peers 10.0.0.1" + withToken +
		" --archive-failover 1m " + regexp.MustCompile(`--exec .* --proxy \S+`).FindString(r.prepare))
	h.await("lsnode status | grep streaming")
	correction := codeBlocks(t, "docs/operations.md", "Database names", 1)[0]
	h.do(strings.NewReplacer("NAME", "app", "db.sqlite3", "app.db").Replace(correction))
	h.do("lsnode setup --db other=/srv/app/app.db 2>&1 | grep 'has registered the old name'")
	r.promote(h)
	r.publishProxies()
	r.restartEachNode()
}
