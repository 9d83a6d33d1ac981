package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/s3server"
)

// recoveryLatency is how long each request to the store takes during the disaster recovery.
const recoveryLatency = 30 * time.Millisecond

// tenantArchive measures how long it takes to recover all tenants from the archive, and what each costs there.
func (b *bench) tenantArchive(ctx context.Context) error {
	return errors.Join(b.tenantRecovery(ctx), b.tenantMonth(ctx))
}

// tenantMonth reports the price of a tenant's requests. A month passes quickly only in virtual time, which needs a test.
func (b *bench) tenantMonth(ctx context.Context) error {
	const name = "monthly archive requests of a tenant with 12 commits a day and a daily restart"
	test := exec.CommandContext(ctx, "go", "test", "-v", "-run", "^TestTenantRequestCost$",
		"github.com/lsnode/lsnode/archive/archiver")
	test.Env = append(os.Environ(), "LSNODE_CI=1") // the test is in the extended tier
	out, err := test.CombinedOutput()
	found := regexp.MustCompile(`\d+ PUT.*\$([\d.]+)`).FindSubmatch(out)
	if found == nil {
		b.skip(name, fmt.Sprintf("go test reported no cost: %v: %s", err, out))
		return nil
	}
	logf("tenants: a month takes %s", found[0])
	dollars, err := strconv.ParseFloat(string(found[1]), 64)
	if err == nil {
		b.add(medianFigure(name, "cents", []float64{100 * dollars}, atMost("median", 6)))
	}
	return err
}

// tenantRecovery archives the tenants of a single node, erases the node's files except for the cluster token, and
// measures the time from its next start until it serves all tenants.
func (b *bench) tenantRecovery(ctx context.Context) error {
	endpoint, stop, err := b.s3(ctx)
	if err != nil {
		return err
	}
	defer stop()
	proxy, err := s3server.StartProxy(endpoint, 1, nil)
	if err != nil {
		return err
	}
	defer proxy.Close()
	dir := b.partPath("recovery-tenants")
	c, err := b.tenantHost("recovery", tenantApp(dir), b.Tenants, s3server.URL(proxy.Endpoint(), "recovery"))
	if err != nil {
		return err
	}
	defer c.Close()
	n := c.Nodes[0]
	if err := b.serveTenants(ctx, n, b.Tenants, true); err != nil {
		return err
	}
	n.TokenFile = filepath.Join(c.Dir, "cluster.token")
	if err := errors.Join(n.Terminate(time.Minute), os.Rename(filepath.Join(n.DataDir, "cluster.token"), n.TokenFile),
		os.RemoveAll(n.DataDir), os.RemoveAll(dir), asService(func() error { return os.Mkdir(dir, 0o755) })); err != nil {
		return err
	}
	proxy.Set(s3server.Faults{Delay: recoveryLatency})
	began := time.Now()
	if err := b.serveTenants(ctx, n, b.Tenants, false); err != nil {
		return err
	}
	took := time.Since(began)
	for i := range b.Tenants {
		if rows, err := tenantApp(dir).handle(http.MethodGet, tenantName(i)); err != nil || rows != 1 {
			return errors.Join(fmt.Errorf("the recovered %s has %d rows, want 1", tenantName(i), rows), err)
		}
	}
	b.add(medianFigure(fmt.Sprintf("disaster recovery of %d tenants, at %v per request", b.Tenants, recoveryLatency), "s",
		[]float64{took.Seconds()}, atMost("median", 120)))
	progress := strings.Count(n.LogTail(1<<30), "restoring a database from the archive")
	b.add(medianFigure("progress messages during that recovery", "", []float64{float64(progress)}, atLeast("median", 1)))
	return nil
}

// serveTenants starts n and waits until it serves all tenants and, if requested, has archived them.
func (b *bench) serveTenants(ctx context.Context, n *testcluster.Node, tenants int, archived bool) error {
	if err := n.Start(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, 15*time.Minute)
	defer cancel()
	for ; ctx.Err() == nil && n.Running(); pause(ctx, time.Duration(100+tenants/2)*time.Millisecond) {
		if s, err := n.Status(ctx); err == nil && served(s) == tenants && (!archived || s.Archive.State == "ok") {
			return nil
		}
	}
	return errors.Join(fmt.Errorf("%s does not serve %d tenants:\n%s", n, tenants, n.LogTail(4<<10)), ctx.Err())
}
