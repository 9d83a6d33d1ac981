package compose

import (
	"encoding/json"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

// The files and procedures of docs/compose.md lose no confirmed write, with each kind of image.
func TestOverride(t *testing.T) {
	var (
		asRoot  = imageKind{stage: "root", owner: "0"}
		tini    = imageKind{stage: "tini", owner: "1000", namedVolume: true}
		puid    = imageKind{stage: "puid", owner: "1000"}
		noShell = imageKind{stage: "noshell", owner: "1000"}
	)
	d := newDatacenter(t)
	scenario := func(name string, test func(*imageSite), kinds ...imageKind) {
		for _, kind := range kinds {
			t.Run(name+"-"+kind.stage, func(t *testing.T) {
				t.Parallel()
				s := d.newImageSite(t, kind)
				s.prepare()
				test(s)
			})
		}
	}
	scenario("Failover", (*imageSite).testFailover, asRoot, tini, puid, noShell)
	scenario("Backups", (*imageSite).testBackups, asRoot, tini, puid, noShell)
	scenario("Uploads", (*imageSite).testUploads, tini, noShell)
	scenario("Hardened", (*imageSite).testHardened, puid)
	scenario("FailedUpgrade", (*imageSite).testFailedUpgrade, asRoot)
}

// With the override file for backups, a stop archives every confirmed write, and a new host restores them.
func (s *imageSite) testBackups() {
	s.startBackups()
	stop := s.client.load(s.hosts...)
	s.hosts[0].sh("docker compose down")
	stop()
	s.recoverSite()
	s.hosts[0].sh("docker compose down")
	s.removeLsnode(s.hosts[0])
}

// With the override file for failover, no procedure of docs/compose.md loses a confirmed write, nor does a crash.
func (s *imageSite) testFailover() {
	s.startFailover()
	s.addTwoHosts()
	stop := s.client.load(s.hosts...)
	for _, i := range []int{1, 2, 0} {
		s.switchTo(s.hosts[i])
	}
	s.crashPrimary()
	s.upgradeApplication()
	s.upgradeLsnode()
	stop()

	primary, _ := s.roles()
	primary.sh(lsnodeInApp + "sync app --archived")
	s.recoverSite()
	s.addTwoHosts()
	defer s.client.load(s.hosts...)()
	s.switchTo(s.hosts[1])
	s.removeLsnode(s.stopCluster())
}

func (s *imageSite) crashPrimary() {
	primary, standbys := s.roles()
	primary.crash()
	s.client.check("a crash of "+primary.name, standbys...)
	primary.boot()
	// The crash can cut off an unconfirmed commit. The cluster is unhealthy until an operator has reviewed it.
	s.wait("a healthy cluster", func() error {
		if err := s.dropQuarantine(primary); err != nil {
			return err
		}
		_, err := primary.try(s.ctx, clusterHealth)
		return err
	})
	s.client.check("a reboot", primary)
}

// dropQuarantine deletes all quarantine entries of a host.
func (s *imageSite) dropQuarantine(h *dockerHost) error {
	out, err := h.try(s.ctx, lsnodeInApp+"quarantine list --json")
	if err != nil {
		return err
	}
	var entries []struct{ ID string }
	if err := json.Unmarshal([]byte(out), &entries); err != nil {
		return err
	}
	for _, e := range entries {
		s.t.Logf("dropping the quarantine entry %s on %s", e.ID, h.name)
		if _, err := h.try(s.ctx, lsnodeInApp+"quarantine drop --yes "+e.ID); err != nil {
			return err
		}
	}
	return nil
}

// upgradeApplication checks that the site changes its version at the switchover, and only then.
func (s *imageSite) upgradeApplication() {
	s.publishUpgrade("ENV NTFY_BASE_URL=http://v2.example.com")
	primary, standbys := s.roles()
	wantNew := func(want bool) {
		s.t.Helper()
		// The response links to the attachment under the base URL.
		body, err := s.request("POST", "http://"+primary.ip+"/notes?filename=version.txt", "version")
		testenv.Must(s.t, err)
		if got := strings.Contains(body, "v2.example.com"); got != want {
			s.t.Fatalf("the new version responds: %v, want %v", got, want)
		}
	}
	s.setVersion("2", standbys...)
	primary.retry(clusterHealth)
	wantNew(false)
	s.switchTo(standbys[0])
	wantNew(true)
	s.setVersion("2", primary)
	s.switchTo(primary)
	wantNew(true)
}

// If a new version migrates and dies, the old version meets the new schema, and the rollback in docs/deploy.md
// repairs the site. This site begins with backups alone.
func (s *imageSite) testFailedUpgrade() {
	s.startBackups()
	s.startFailover()
	s.addTwoHosts()
	s.publishUpgrade(`RUN sed -i 's/^exec .*/lsnode sql app "ALTER TABLE messages RENAME title TO subject"; exit 1/' /start.sh`)
	old, standbys := s.roles()
	s.setVersion("2", standbys...)
	old.retry(clusterHealth)
	noted := time.Now().Format(time.RFC3339)
	out, err := old.try(s.ctx, lsnodeInApp+"switchover --to "+standbys[0].name)
	s.t.Logf("the switchover to the broken version: %s (%v)", out, err)
	s.wait("the old version to fail on the new schema", func() error {
		if s.client.publish(old) == nil {
			s.t.Fatal("the site accepts a write after the migration")
		}
		_, err := old.try(s.ctx, "docker compose logs app | grep 'no column named title'")
		return err
	})

	s.setVersion("1", standbys...)
	old.sh(pageBlock(s.t, "docs/deploy.md", "lsnode rollback", "lsnode ", lsnodeInApp, "2026-01-31T12:00:00Z", noted+" --yes"))
	s.client.check("the rollback", s.hosts...)
	s.switchTo(standbys[0])
}
