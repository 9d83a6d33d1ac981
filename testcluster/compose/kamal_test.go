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
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The example of docs/kamal.md starts on empty hosts, serves reads and writes on each host, migrates once per
// release, and runs jobs on the primary, also after a failover.
func TestKamal(t *testing.T) {
	k := newKamal(t)
	node, proxy, app := k.nodeImage(), k.proxyImage(), k.appImage()
	k.removeAtEnd()
	hosts := k.config.Servers["web"].Hosts
	k.docker("network", "create", k.prefix+"hosts")
	for _, host := range hosts {
		k.docker("network", "create", k.on(host, "kamal"))
		k.runOn(host, k.proxyCommand(proxy))
		k.runOn(host, k.accessoryCommand(host, node))
	}
	k.deploy(app, "", "v1")
	k.checkSite("first", hosts, `"migrated":["v1"]`)
	k.deploy(app, "v1", "v2")
	k.checkSite("second", hosts, `"migrated":["v1","v2"]`)

	// The survivors' web servers opened their connections on followers, and are not restarted.
	killed := k.waitPrimary(k.accessory(hosts[0]), hosts...)
	k.docker("kill", k.accessory(killed))
	k.checkSite("killed", without(hosts, killed), `"migrated":["v1","v2"]`)
	k.wait("the old primary's worker to stop", func() error {
		if out := k.docker("top", k.on(killed, "app-job-v2")); strings.Contains(out, "ruby") {
			return fmt.Errorf("it still runs:\n%s", out)
		}
		return nil
	})
	k.docker("start", k.accessory(killed))
	k.checkSite("returned", hosts, `"killed through`)
}

// newKamal loads the example's configuration, with host names in place of its addresses.
func newKamal(t *testing.T) kamal {
	t.Helper()
	k := kamal{recipe: newRecipe(t), dir: t.TempDir()}
	testenv.Tool(t, "curl")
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
	k.secrets = map[string]string{"LSNODE_TOKEN": k.newToken()}
	return k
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

// appImage builds testdata/rails with the example's scripts and the initializer from the manual.
func (k kamal) appImage() string {
	k.t.Helper()
	dir := k.t.TempDir()
	build(k.t, k.ctx, ".", nil, "cp", "-R", "testdata/rails/.", dir)
	build(k.t, k.ctx, root+"/docs/examples/kamal", nil, "cp", "docker-entrypoint", "on-primary", filepath.Join(dir, "app", "bin"))
	build(k.t, k.ctx, dir, nil, "install", "-D", k.binary, "local/bin/lsnode")
	build(k.t, k.ctx, dir, nil, "mkdir", "local/lib")
	build(k.t, k.ctx, dir, nil, k.binary, "extension", "-o", "local/lib/lsnode.so")
	initializer := regexp.MustCompile("(?s)initializers/lsnode.rb`:\n\n```ruby\n(.*?)```").FindStringSubmatch(readFile(k.t, "docs/extension.md"))
	if initializer == nil {
		k.t.Fatal("docs/extension.md has no Rails initializer")
	}
	writeFile(k.t, filepath.Join(dir, "app", "initializer.rb"), initializer[1])
	base := k.languageImage("/usr/bin/ruby", "/usr/bin/curl", "/bin/sleep", "/usr/lib/ruby", "/usr/lib/*/ruby",
		"/usr/lib/*/rubygems-integration", "/usr/share/rubygems-integration")
	return k.buildImage("rails", dir, "--build-arg", "BASE="+base)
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
