package main

import (
	"flag"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

var (
	scenarioCount = flag.Uint64("servers", 4, "number of random scenarios")
	stepCount     = flag.Int("servers.steps", 25, "number of steps in each scenario")
	firstSeed     = flag.Uint64("servers.seed", uint64(time.Now().Unix()), "seed of the first scenario")
	onlySteps     = flag.String("servers.only", "", "choose only among the steps that match this regular expression")
)

// An operator starts with one server, and applies the manual's procedures in random order, sometimes with a slip.
//
// After a correct procedure, "lsnode health --cluster" must pass. Whenever the commands and that check succeed, even
// after a slip, there is one primary, the application can write, a restore has every confirmed row, and no file is
// more open than the original.
//
// A seed determines the steps and their hosts, but not the winners of elections.
func TestServersRandom(t *testing.T) {
	files := prepareLabs(t)
	only := regexp.MustCompile(*onlySteps)
	for i := range *scenarioCount {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			t.Logf("to repeat: -servers 1 -servers.seed %d", seed)
			random := rand.New(rand.NewPCG(seed, 0))
			o := &operator{site: newSite(t, files, pick(random, []fs.FileMode{0o600, 0o640, 0o660, 0o644})), random: random}
			o.volumes = random.IntN(3) > 0
			o.setUpFirstServer()
			o.expectWorking()
			for n := range *stepCount {
				next := o.choose(only)
				t.Logf("%s step %d, with %d hosts: %s", time.Now().Format(time.TimeOnly), n+1, len(o.hosts), next.name)
				next.run(o)
				o.expectWorking()
			}
		})
	}
}

func pick[T any](random *rand.Rand, from []T) T { return from[random.IntN(len(from))] }

// choose picks a procedure that is possible now.
func (o *operator) choose(only *regexp.Regexp) procedure {
	var possible []procedure
	for _, p := range o.procedures() {
		if p.possible && only.MatchString(p.name) {
			possible = append(possible, slices.Repeat([]procedure{p}, p.weight)...)
		}
	}
	if len(possible) == 0 {
		o.t.Skipf("no possible step matches %s", only)
	}
	return pick(o.random, possible)
}

// The manual's hooks keep a floating IP on the primary alone, together with the application's restart.
func TestServersFloatingIP(t *testing.T) {
	o := &operator{site: newSite(t, prepareLabs(t), 0o600), random: rand.New(rand.NewPCG(1, 0))}
	t.Parallel()
	o.setUpFirstServer()
	o.addHost()
	o.addHost()
	const page = "docs/address.md"
	hooks := strings.Replace(manual(t, page, "(?s)(systemctl daemon-reload.*?)\n```"),
		"--on-promote '", "--on-promote '"+manual(t, page, "begin it with `(.*?)`"), 1)
	for _, h := range o.hosts {
		h.write(manual(t, page, "`(\\S+floating-ip.conf)`"), manual(t, page, "(?s)```ini\n(.*?)```"))
		h.do(hooks)
		h.do(manual(t, page, `script "(.*)"`)) // keepalived's check works behind the load balancer
	}
	expectAddress := func() {
		eventually(t, func() error {
			if err := o.checkPrimary(); err != nil {
				return err
			}
			for _, h := range o.hosts {
				if _, err := h.try("ip address | grep -F 10.0.0.9/"); (err == nil) != (h == o.primary) {
					return fmt.Errorf("%s is the primary, and %s has the address: %t", o.primary.name, h.name, err == nil)
				}
			}
			_, err := o.try(curl + "-X POST 10.0.0.9:3000/0")
			return err
		})
	}
	for _, h := range o.hosts {
		o.promote(h)
		expectAddress()
		o.expectWorking()
	}
	// Without its binary, the killed node cannot restart and run the missed hook.
	failed := o.primary
	failed.do("mv /usr/bin/lsnode .; " + killNode)
	expectAddress()
	failed.do("mv lsnode /usr/bin")
	o.expectWorking()

	failed = o.primary
	failed.cutPower()
	expectAddress()
	failed.boot()
	o.expectWorking()
	expectAddress()
}

// The manual's drop-in for a floating IP also works in a plain service, and does not restrict the application there.
func TestServersFloatingIPWithExec(t *testing.T) {
	r := newReader(t, prepareLabs(t))
	t.Parallel()
	const (
		page         = "docs/address.md"
		restrictions = "grep -E '^(CapBnd|NoNewPrivs|Seccomp)' " + applicationProc + "/status"
		hasAddress   = "ip address | grep -F 10.0.0.9/"
	)
	addDropIn := func(h *host) {
		h.do("mkdir -p " + dropIns)
		h.write(manual(t, page, "`(\\S+floating-ip.conf)`"), manual(t, page, "(?s)```ini\n(.*?)```"))
	}
	first := r.provisionFirst(currentPackage)
	first.do(r.backUp + "\n" + r.prepare)
	want := first.do(restrictions)
	addDropIn(first)
	first.do(manual(t, page, "(?s)(systemctl daemon-reload.*?)\n```") + "\n" + exportCommand(t))
	second := r.provision(currentPackage)
	addDropIn(second)
	r.join(second)

	r.public = []string{"10.0.0.9"}
	for _, h := range []*host{second, first} {
		r.promote(h)
		h.await(hasAddress + " && lsnode health --cluster")
		r.others(h)[0].await("! " + hasAddress)
		r.expectWrites()
		if got := h.do(restrictions); got != want {
			t.Errorf("the application on %s has the restrictions %q, want %q", h.name, got, want)
		}
	}
}

// Setup bind-mounts a database's directory only under ProtectSystem=strict, because the service would otherwise stay on
// a volume that the host unmounts.
func TestServersSandboxFollowsProtectSystem(t *testing.T) {
	files := prepareLabs(t)
	t.Parallel()
	h := newLab(t, files).newHost(1, t.TempDir())
	const (
		override = "/etc/systemd/system/lsnode.service.d/override.conf"
		repeat   = "lsnode setup" + awaitSetup + "; lsnode sql app 'INSERT INTO t VALUES (1)'; lsnode sync app --archived"
		busy     = "umount /opt/volume 2>&1 | grep busy"
	)
	h.install(bindingPackage)
	h.do(`mkdir /opt/volume; mount -t tmpfs tmpfs /opt/volume; mkdir /opt/volume/app; sqlite3 /opt/volume/app/app.db 'CREATE TABLE t (v)'
		lsnode setup --user root --db /opt/volume/app/app.db --archive file:///mnt/backup` + awaitSetup)
	h.install(currentPackage)
	h.do(repeat + "; " + busy)

	h.write(override, "[Service]\nProtectSystem=strict") // without a daemon-reload
	h.do(repeat + "; lsnode setup | grep unchanged")
	h.do("rm " + override + "; systemctl daemon-reload; " + repeat + "; " + busy)
}
