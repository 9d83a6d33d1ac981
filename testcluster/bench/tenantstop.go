package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// stopTenants is the largest number of tenants in the part "tenant-stop".
const stopTenants = 1000

// tenantStop measures the clean stop of a single voter with an archive, right after a commit to each tenant. No
// application has a database open by then.
func (b *bench) tenantStop(ctx context.Context) error {
	tenants, dir := min(stopTenants, b.Tenants), tenantApp(b.partPath("tenants"))
	c, err := b.tenantHost("host", dir, tenants, "file://"+b.partPath("archive"))
	if err != nil {
		return err
	}
	defer c.Close()
	var took, left []float64
	for range b.Rounds {
		if err := b.serveTenants(ctx, c.Nodes[0], tenants, true); err != nil {
			return err
		}
		if err := dir.commitToEach(tenants); err != nil {
			return err
		}
		began := time.Now()
		if err := c.Nodes[0].Terminate(5 * time.Minute); err != nil {
			return err
		}
		took = append(took, time.Since(began).Seconds())
		left = append(left, float64(dir.filledWALs(tenants)))
	}
	b.add(medianFigure(fmt.Sprintf("clean stop of a single voter with %d tenants", tenants), "s", took))
	b.add(medianFigure("WALs that are not empty after that stop", "", left))
	return nil
}

// tenantHost creates tenants, and a single node that archives them. It does not start the node.
func (b *bench) tenantHost(name string, dir tenantApp, tenants int, archive string) (*testcluster.Cluster, error) {
	if err := dir.populate(tenants, 0); err != nil {
		return nil, err
	}
	c, err := b.cluster(name, testcluster.Options{Size: 1, Databases: []string{}, Env: awsEnv,
		Args: []string{"--db-dir", string(dir), "--db-dir-nested", "--archive", archive}})
	if err != nil {
		return nil, err
	}
	return c, b.dropPrivileges(c)
}

// commitToEach adds a row to each of the first tenants, and fails unless the commits stay in their WALs.
func (dir tenantApp) commitToEach(tenants int) error {
	for i := range tenants {
		if _, err := dir.handle(http.MethodPost, tenantName(i)); err != nil {
			return err
		}
	}
	if filled := dir.filledWALs(tenants); filled != tenants {
		return fmt.Errorf("only %d of %d WALs hold a commit", filled, tenants)
	}
	return nil
}

// filledWALs counts the first tenants whose WAL is large enough to hold a frame.
func (dir tenantApp) filledWALs(tenants int) (n int) {
	for i := range tenants {
		if size(dir.path(tenantName(i))+"-wal") > pageSize {
			n++
		}
	}
	return n
}
