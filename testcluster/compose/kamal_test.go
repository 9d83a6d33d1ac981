package compose

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/program"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The example of docs/kamal.md starts on empty hosts, serves reads and writes on each host, migrates only if a
// release changes the directory db, and runs jobs on the primary, also after a switchover and a failover.
func TestKamal(t *testing.T) {
	k := newKamal(t)
	node, proxy, ruby := k.nodeImage(), k.proxyImage(), k.rubyImage()
	first, second := k.appImage(ruby, "v1"), k.appImage(ruby, "v2")
	hosts := k.prepareHosts(proxy, ruby)
	k.bootAccessories(node)
	k.deploy(first, "", "v1")
	k.checkSite("first", hosts, `"migrated":["v1"]`)
	k.deploy(second, "v1", "v2")
	k.checkSite("second", hosts, `"migrated":["v1","v2"]`)
	k.deploy(second, "v2", "v3")
	k.docker("exec", k.accessory(hosts[0]), "lsnode", "switchover")
	k.checkSite("switched", hosts, `"migrated":["v1","v2"]`)

	// The survivors' web servers opened their connections on followers, and are not restarted.
	killed := k.waitPrimary(k.accessory(hosts[0]), hosts...)
	k.docker("kill", k.accessory(killed))
	k.checkSite("killed", without(hosts, killed), `"migrated":["v1","v2"]`)
	k.wait("the old primary's worker to stop", func() error {
		if out := k.docker("top", k.on(killed, "app-job-v3")); strings.Contains(out, "/usr/bin/ruby") {
			return fmt.Errorf("it still runs:\n%s", out)
		}
		return nil
	})
	k.docker("start", k.accessory(killed))
	k.checkSite("returned", hosts, `"killed through`)
}

// A host with the guide's accessory for backups grows to three hosts, and keeps its rows and its databases' names.
// Three empty hosts then recover the site from the archive.
func TestKamalGrowsAndRecovers(t *testing.T) {
	k := newKamal(t)
	node, proxy, ruby := k.nodeImage(), k.proxyImage(), k.rubyImage()
	app := k.appImage(ruby, "v1")
	hosts := k.prepareHosts(proxy, ruby)
	k.docker("run", "--rm", "--network", "none", "--volume", k.on(hosts[0], k.config.Volumes[0]), "--env", "KAMAL_VERSION=v0",
		"--env", "LSNODE_COMMIT_WAITS=no", app, "bin/rails", "db:prepare")
	k.runOn(hosts[0], k.withBackupsOnly().accessoryCommand(hosts[0], node))
	k.waitHealthy(hosts[0])

	k.docker("stop", k.accessory(hosts[0]))
	k.docker("rm", k.accessory(hosts[0]))
	k.bootAccessories(node)
	k.waitHealthy(hosts[0])
	k.deploy(app, "", "v1")
	k.checkSite("grown", hosts, `"migrated":["v0","v1"]`)

	for _, database := range []string{"app", "queue", "cable"} {
		k.docker("exec", k.accessory(hosts[0]), "lsnode", "sync", database, "--archived")
	}
	for _, host := range hosts {
		k.docker("rm", "--force", k.accessory(host), k.on(host, "app-web-v1"), k.on(host, "app-job-v1"))
		k.docker("volume", "rm", k.on(host, "app_lsnode"), k.on(host, "app_storage"))
	}
	k.bootAccessories(node)
	k.deploy(app, "", "v1")
	k.checkSite("recovered", hosts, `"grown through`)
	k.waitHealthy(hosts[0])
}

// newKamal loads the example's configuration, with host names in place of its addresses.
func newKamal(t *testing.T) kamal {
	t.Helper()
	k := kamal{recipe: newRecipe(t), dir: t.TempDir()}
	if err := exec.Command("/usr/bin/ruby", "-ractive_record", "-rsqlite3", "-rwebrick", "-e", "").Run(); err != nil {
		testenv.Missing(t, testenv.Stacks, "needs Ruby with Active Record, sqlite3 and WEBrick: %v", err)
	}
	example := func(name string) string {
		return strings.ReplaceAll(readFile(t, "docs/examples/kamal/"+name), "10.0.0.", "host.n")
	}
	k.config.Proxy.Run.Publish = true // Kamal's default
	if err := yaml.Load([]byte(example("deploy.yml")), &k.config, yaml.WithKnownFields()); err != nil {
		t.Fatal(err)
	}
	build(t, k.ctx, k.dir, nil, "mkdir", "config")
	writeFile(t, filepath.Join(k.dir, "config", "lsnode.yml"), example("lsnode.yml"))
	k.secrets = map[string]string{"LSNODE_TOKEN": k.newToken(), "LSNODE_ARCHIVE": s3server.URL("http://s3:7070", "app"),
		"BACKUP_KEY_ID": s3server.AccessKey, "BACKUP_SECRET": s3server.SecretKey}
	return k
}

// withBackupsOnly returns a copy of k that has the accessory from the guide's section on backups.
func (k kamal) withBackupsOnly() kamal {
	k.t.Helper()
	block := regexp.MustCompile("(?s)```yaml\n(accessories:.*?)```").FindStringSubmatch(readFile(k.t, "docs/kamal.md"))
	if block == nil {
		k.t.Fatal("docs/kamal.md has no accessory")
	}
	var config kamalConfig
	testenv.Must(k.t, yaml.Load([]byte(block[1]), &config, yaml.WithKnownFields()))
	k.config.Accessories = config.Accessories
	return k
}

// prepareHosts starts kamal-proxy on each host, and an S3 server that all hosts reach. It returns the hosts.
func (k kamal) prepareHosts(proxyImage, s3Image string) []string {
	k.t.Helper()
	k.removeAtEnd()
	k.docker("network", "create", k.prefix+"hosts")
	hosts := k.config.Servers["web"].Hosts
	var networks []string
	for _, host := range hosts {
		networks = append(networks, k.on(host, "kamal"))
		k.docker("network", "create", k.on(host, "kamal"))
		k.runOn(host, k.proxyCommand(proxyImage))
	}
	k.startS3(s3Image, networks...)
	return hosts
}

// bootAccessories follows "kamal accessory boot lsnode".
func (k kamal) bootAccessories(image string) {
	k.t.Helper()
	for _, host := range k.config.Servers["web"].Hosts {
		k.runOn(host, k.accessoryCommand(host, image))
	}
}

// waitHealthy repeats "lsnode health --cluster" in a host's accessory until it succeeds.
func (k kamal) waitHealthy(host string) {
	k.t.Helper()
	k.wait("a healthy cluster", func() error {
		_, err := run(k.ctx, nil, "docker", "exec", k.accessory(host), "lsnode", "health", "--cluster")
		return err
	})
}

// proxyImage builds an image of the real kamal-proxy.
func (k kamal) proxyImage() string {
	k.t.Helper()
	binary, err := program.Build(k.ctx, filepath.Join(root, "tools", "kamal-proxy"), "github.com/basecamp/kamal-proxy/cmd/kamal-proxy")
	if err != nil {
		k.t.Fatal(err)
	}
	dir := k.t.TempDir()
	build(k.t, k.ctx, dir, nil, "cp", binary, "kamal-proxy")
	base := importImage(k.t, k.ctx, "proxy-base", libraries(k.t, k.ctx, binary))
	// The working directory exists only to create /tmp, where the proxy puts its socket.
	writeFile(k.t, filepath.Join(dir, "Dockerfile"), "FROM "+base+"\nWORKDIR /tmp\nCOPY kamal-proxy /usr/local/bin/\n")
	return k.buildImage("kamal-proxy", dir)
}

// rubyImage builds the base of the application's images.
func (k kamal) rubyImage() string {
	k.t.Helper()
	return k.languageImage("/usr/bin/ruby", "/usr/lib/ruby", "/usr/lib/*/ruby",
		"/usr/lib/*/rubygems-integration", "/usr/share/rubygems-integration")
}

// appImage builds testdata/rails with the example's entry point, the initializer from the manual, and a migration
// that is named after the release.
func (k kamal) appImage(base, release string) string {
	k.t.Helper()
	dir := k.t.TempDir()
	build(k.t, k.ctx, ".", nil, "cp", "-R", "testdata/rails/.", dir)
	build(k.t, k.ctx, root+"/docs/examples/kamal", nil, "cp", "docker-entrypoint", filepath.Join(dir, "app", "bin"))
	build(k.t, k.ctx, dir, nil, "install", "-D", "/dev/null", "app/db/migrate/"+release+".rb")
	build(k.t, k.ctx, dir, nil, "install", "-D", k.binary, "local/bin/lsnode")
	build(k.t, k.ctx, dir, nil, "mkdir", "local/lib")
	build(k.t, k.ctx, dir, nil, k.binary, "extension", "-o", "local/lib/lsnode.so")
	initializer := regexp.MustCompile("(?s)initializers/lsnode.rb`:\n\n```ruby\n(.*?)```").FindStringSubmatch(readFile(k.t, "docs/extension.md"))
	if initializer == nil {
		k.t.Fatal("docs/extension.md has no Rails initializer")
	}
	writeFile(k.t, filepath.Join(dir, "app", "initializer.rb"), initializer[1])
	return k.buildImage("rails-"+release, dir, "--build-arg", "BASE="+base)
}

func (k kamal) accessory(host string) string { return k.on(host, k.config.Service+"-lsnode") }

// deploy follows "kamal deploy": it starts the web servers on all hosts, switches each proxy once its server is
// healthy, starts the job containers, and stops the old version.
func (k kamal) deploy(image, old, version string) {
	k.t.Helper()
	servers := map[string]string{}
	for _, host := range k.config.Servers["web"].Hosts {
		servers[host] = k.runOn(host, k.appCommand(host, "web", version, image))
	}
	for host, id := range servers {
		k.docker(append([]string{"exec", k.on(host, "kamal-proxy")}, k.routeCommand(id)...)...)
	}
	for _, host := range k.config.Servers["job"].Hosts {
		k.runOn(host, k.appCommand(host, "job", version, image))
		if old != "" {
			k.docker("stop", k.on(host, "app-web-"+old), k.on(host, "app-job-"+old))
		}
	}
}

// checkSite writes through each of the hosts. It waits until each host serves, from its own replicas, a page
// that contains want and shows that the worker has processed every write.
func (k kamal) checkSite(note string, hosts []string, want string) {
	k.t.Helper()
	k.waitStatus(k.accessory(hosts[0]), "three databases", func(st api.Status) bool { return len(st.Databases) == 3 })
	for _, host := range hosts {
		site := k.url(k.accessory(host), "8080")
		k.expect("POST", site+"/notes", note+" through "+host, "")
		k.expect("GET", site+"/cable", "", "") // writes, so it succeeds only on the primary
	}
	for _, host := range hosts {
		site := k.url(k.accessory(host), "8080")
		for _, writer := range hosts {
			k.expect("GET", site+"/notes", "", fmt.Sprintf(`["%s through %s",true]`, note, writer))
		}
		k.expect("GET", site+"/notes", "", `"host":"`+host+`"`)
		k.expect("GET", site+"/notes", "", want)
	}
	k.t.Logf("%s: the site works on %v", note, hosts)
}
