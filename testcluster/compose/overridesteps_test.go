package compose

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/s3server"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const (
	overridePage = "docs/compose.md"
	overrideFile = "compose.override.yml"
	exampleImage = "registry.example.com/app"

	composeUp     = "docker compose up -d --wait"
	lsnodeInApp   = "docker exec site-app-1 lsnode " // Compose is much slower to start
	clusterHealth = lsnodeInApp + "health --cluster"
)

var codeBlock = regexp.MustCompile("(?s)```\\w*\n(.*?)```")

// pageBlock returns the first code block of a page that contains key, with pairs of strings replaced.
func pageBlock(t *testing.T, page, key string, pairs ...string) string {
	t.Helper()
	for _, match := range codeBlock.FindAllStringSubmatch(readFile(t, page), -1) {
		if strings.Contains(match[1], key) {
			return replace(t, match[1], pairs...)
		}
	}
	t.Fatalf("no code block of %s contains %q", page, key)
	return ""
}

// imageKind describes a site before lsnode.
type imageKind struct {
	stage       string // in testdata/ntfy/Dockerfile
	owner       string // user ID of the databases
	namedVolume bool
}

// imageSite follows the steps of docs/compose.md, with the page's own commands and files.
type imageSite struct {
	datacenter
	imageKind
	client  *ntfyClient
	hosts   []*dockerHost
	upgrade string // script that builds version 2 of the image, once it is published
}

// newImageSite starts ntfy without lsnode, and writes to both of its databases.
func (d datacenter) newImageSite(t *testing.T, kind imageKind) *imageSite {
	d.engine = engine{t, t.Context()}
	s := &imageSite{datacenter: d, imageKind: kind, client: &ntfyClient{recipe: d.recipe}}
	h := s.addHost()
	s.install(h, "compose.yml", "compose.yml")
	if s.namedVolume {
		h.edit("compose.yml", "./data:/data\n", "data:/data\nvolumes: {data: {}}\n")
	} else {
		h.sh("install -d -o " + s.owner + " data")
	}
	h.sh("docker compose up -d")
	s.expect("GET", "http://"+h.ip+"/v1/health", "", "true")
	h.sh("docker compose exec app ntfy access everyone notes read-write")
	s.client.check("the start without lsnode", h)
	return s
}

// addHost boots a host that has every version of the application's image.
func (s *imageSite) addHost() *dockerHost {
	h := s.newHost(fmt.Sprint("web", len(s.hosts)+1))
	s.hosts = append(s.hosts, h)
	s.docker("save", "--output", filepath.Join(h.disk, "image.tar"), imageName(s.stage))
	h.sh("docker load --input ../image.tar; docker tag " + imageName(s.stage) + " " + exampleImage + ":1\n" + s.upgrade)
	return h
}

// publishUpgrade gives every host version 2 of the image, which adds one Dockerfile instruction to version 1.
func (s *imageSite) publishUpgrade(instruction string) {
	s.upgrade = fmt.Sprintf("docker build --tag %[1]s:2 - <<'END'\nFROM %[1]s:1\n%[2]s\nEND", exampleImage, instruction)
	for _, h := range s.hosts {
		h.sh(s.upgrade)
	}
}

// install saves one of the page's example files on a host.
func (s *imageSite) install(h *dockerHost, example, name string) {
	writeFile(s.t, filepath.Join(h.dir, name), readFile(s.t, "docs/examples/compose/"+example))
}

func (s *imageSite) block(key string, pairs ...string) string {
	s.t.Helper()
	return pageBlock(s.t, overridePage, key, pairs...)
}

func (s *imageSite) prepare() {
	h := s.hosts[0]
	h.sh("cp " + s.binary + " lsnode")
	h.sh(s.block("token new", "1000", s.owner))
	bucket := s.block("LSNODE_ARCHIVE=", "s3://BUCKET/PREFIX?region=eu-central-1", s3server.URL(s.store, s.t.Name()),
		"=KEY", "="+s3server.AccessKey, "=SECRET", "="+s3server.SecretKey)
	h.sh("echo '" + bucket + "AWS_EC2_METADATA_DISABLED=true' >> lsnode.env")
}

func (s *imageSite) startBackups() {
	h := s.hosts[0]
	defer s.client.load(h)()
	s.install(h, "backups.override.yml", overrideFile)
	if s.namedVolume {
		h.edit(overrideFile, "./data:", "data:")
	}
	h.sh(s.block("--archived"))
	s.client.check("the start of backups", h)
}

// startFailover adapts the override file by the page's table of images, and starts the first host.
func (s *imageSite) startFailover() {
	h := s.hosts[0]
	defer s.client.load(h)()
	printed := h.sh(s.block("Config.Entrypoint"))
	row := regexp.MustCompile(regexp.QuoteMeta(printed) + "` \\| `(.*)`").FindStringSubmatch(readFile(s.t, overridePage))
	if row == nil {
		s.t.Fatalf("the table of images lacks %s", printed)
	}
	_, noShell := h.try(s.ctx, "docker compose exec app /bin/sh -c true")
	s.install(h, "failover.override.yml", overrideFile)
	h.edit(overrideFile, "exec /start.sh", row[1])
	if noShell != nil {
		h.sh("cp " + s.debian + "/usr/bin/busybox .")
		h.edit(overrideFile, "# - ./busybox", "- ./busybox")
	}
	h.sh(s.block("NODE_COMMAND=run", "10.0.0.1", h.ip))
	s.client.check("the start under lsnode", h)
}

// copySite copies the site to another host, without its databases and the node's identity.
func (s *imageSite) copySite(from, to *dockerHost) {
	const destination = "root@10.0.0.2:/srv/site"
	from.sh(s.block("rsync", destination, to.dir))
	if s.namedVolume {
		const path = "docker volume inspect --format '{{.Mountpoint}}' site_data"
		to.sh("docker compose create")
		from.sh("cd " + from.sh(path) + "\n" + s.block("rsync", destination, to.sh(path)))
	}
}

func (s *imageSite) addTwoHosts() {
	first := s.hosts[0]
	for range 2 {
		h := s.addHost()
		s.copySite(first, h)
		writeFile(s.t, filepath.Join(h.dir, ".env"), s.block("NODE_COMMAND=join", "web2", h.name, "10.0.0.2", h.ip, "10.0.0.1", first.ip))
		h.sh(composeUp)
	}
	first.retry(clusterHealth)
}

// roles waits for a primary, and returns it with the other hosts.
func (s *imageSite) roles() (primary *dockerHost, standbys []*dockerHost) {
	s.t.Helper()
	var status api.Status
	testenv.Eventually(s.t, "a primary", func() bool {
		testenv.Must(s.t, json.Unmarshal([]byte(s.hosts[0].sh(lsnodeInApp+"status --json")), &status))
		return status.Primary != ""
	})
	for _, h := range s.hosts {
		if h.name == status.Primary {
			primary = h
		} else {
			standbys = append(standbys, h)
		}
	}
	return primary, standbys
}

func (s *imageSite) switchTo(h *dockerHost) {
	s.t.Helper()
	h.retry(clusterHealth)
	if primary, _ := s.roles(); primary != h { // a drill rejects the primary as its target
		h.sh(s.block("drill --switchover --to", "web2", h.name+" --yes"))
	}
	s.client.check("a switchover to "+h.name, h)
	if primary, _ := s.roles(); primary != h {
		s.t.Fatalf("the primary is %s, want %s", primary.name, h.name)
	}
}

// setVersion replaces the hosts' containers with another version of the image, one at a time.
func (s *imageSite) setVersion(version string, hosts ...*dockerHost) {
	for _, h := range hosts {
		h.sh(fmt.Sprintf("sed -i 's|%[1]s:.*|%[1]s:%[2]s|' compose.yml", exampleImage, version))
		h.sh(composeUp)
	}
}

func (s *imageSite) upgradeLsnode() {
	primary, standbys := s.roles()
	for _, h := range append(standbys, primary) {
		h.sh("cp lsnode lsnode.new; echo upgraded >> lsnode.new")
		h.sh(s.block("lsnode.new"))
		h.retry(clusterHealth)
		h.sh(`cmp lsnode "/proc/$(docker inspect --format '{{.State.Pid}}' site-app-1)/exe"`)
	}
	s.client.check("an upgrade of lsnode", s.hosts...)
}

// recoverSite destroys all hosts, and recovers on a new one from the files that the page says to store.
func (s *imageSite) recoverSite() {
	lost := s.hosts
	for _, h := range lost {
		h.destroy()
	}
	s.hosts = nil
	h := s.addHost()
	h.sh("rsync -a --exclude /data --exclude /lsnode-state --exclude /.env " + lost[0].dir + "/ .")
	writeFile(s.t, filepath.Join(h.dir, ".env"), "NODE_NAME=web1\nNODE_COMMAND=run\nNODE_ADDRESS="+h.ip+"\n")
	if s.client.attach {
		h.sh("mkdir data; cp -a " + lost[0].dir + "/data/uploads data/")
		s.installSyncthing(h)
	}
	h.sh(s.block("lsnode-state data", "1000", s.owner))
	s.client.check("a recovery", h)
}

// stopCluster stops every host, and releases the databases of the primary, which it returns.
func (s *imageSite) stopCluster() *dockerHost {
	primary, standbys := s.roles()
	for _, h := range append(standbys, primary) {
		h.sh("docker compose down")
	}
	primary.sh(s.block("app release"))
	return primary
}

// removeLsnode starts a stopped site without lsnode, and checks that both databases are writable.
func (s *imageSite) removeLsnode(h *dockerHost) {
	h.sh(s.block("rm -r"))
	s.client.check("the way back", h)
	h.sh("docker compose exec app ntfy access everyone news read-only")
}
