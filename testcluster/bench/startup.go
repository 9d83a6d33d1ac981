package main

import (
	"context"
	"fmt"
	"time"

	"github.com/lsnode/lsnode/testcluster"
)

// start measures the time from starting a cleanly stopped node until it is primary, with a small and with a
// large database.
func (b *bench) start(ctx context.Context) error {
	sizes := []int64{1, b.SizeMB}
	clusters := make([]*testcluster.Cluster, len(sizes))
	for i, mb := range sizes {
		c, err := b.cluster(fmt.Sprintf("%d-mb", mb), testcluster.Options{Size: 1})
		if err != nil {
			return err
		}
		defer c.Close()
		if err := b.fill(firstDB(c), mb*mega); err != nil {
			return err
		}
		if err := b.startFirst(ctx, c); err != nil {
			return err
		}
		if err := c.Nodes[0].Terminate(time.Minute); err != nil {
			return err
		}
		clusters[i] = c
	}
	took := make([][]float64, len(sizes))
	err := b.rounds(len(sizes), func(round, i int) error {
		begun := time.Now()
		if err := b.startFirst(ctx, clusters[i]); err != nil {
			return err
		}
		took[i] = append(took[i], time.Since(begun).Seconds())
		logf("start: round %d, %d MB: %.3f s", round+1, sizes[i], took[i][round])
		return clusters[i].Nodes[0].Terminate(time.Minute)
	})
	if err != nil {
		return err
	}
	var more []float64
	for i := range took[1] {
		more = append(more, took[1][i]-took[0][i])
	}
	b.add(medianFigure("start to primary with 1 MB", "s", took[0]))
	b.add(medianFigure(fmt.Sprintf("start to primary with %d MB", b.SizeMB), "s", took[1]))
	b.add(medianFigure(fmt.Sprintf("more with %d MB than with 1 MB", b.SizeMB), "s", more, atMost("median", 0.3)))
	return nil
}
