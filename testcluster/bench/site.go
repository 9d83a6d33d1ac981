package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"
)

// shopMix is a share of orders among the shop's requests.
type shopMix struct {
	name         string
	orderPercent int
	aim          float64 // for lsnode's rate ÷ PostgreSQL's
}

// shopMixes run in this order, so that pages are measured while the systems still have about the same number of orders.
var shopMixes = []shopMix{{"no orders", 0, 2.3}, {"10% orders", 10, 1.6}, {"only orders", 100, 1.1}}

// site compares the request rates of one web shop on lsnode, plain SQLite, PostgreSQL and rqlite. It also measures the CPU
// time that lsnode adds to a page.
func (b *bench) site(ctx context.Context) (err error) {
	if err := requireTool("nginx"); err != nil {
		return err
	}
	s := &shops{b: b}
	defer func() { err = errors.Join(err, s.close()) }()
	if err := s.start(ctx); err != nil {
		return err
	}
	// The first requests open the connections, and prepare the statements.
	for _, one := range s.all {
		if _, _, err := one.load.run(ctx, one.address, 10, b.Time/4); err != nil {
			return fmt.Errorf("warm up %s: %w", one.name, err)
		}
	}
	if err := b.comparePageCosts(ctx, s); err != nil {
		return err
	}
	for _, mix := range shopMixes {
		if err := b.compareShops(ctx, s.all, mix); err != nil {
			return fmt.Errorf("%s: %w", mix.name, err)
		}
	}
	for _, one := range s.all {
		if err := one.checkOrders(ctx); err != nil {
			return err
		}
		logf("%s: %s has stored all %d confirmed orders", b.part, one.name, len(one.load.confirmed))
	}
	return s.checkCluster(ctx)
}

// compareShops measures the request rates in interleaved rounds, and reports the first shop's rate relative to each other's.
func (b *bench) compareShops(ctx context.Context, all []*shop, mix shopMix) error {
	rates, measured := make([][]float64, len(all)), 0
	err := b.rounds(len(all), func(round, i int) error {
		_, rate, err := all[i].load.run(ctx, all[i].address, mix.orderPercent, b.Time)
		if err != nil {
			return fmt.Errorf("%s: %w", all[i].name, err)
		}
		rates[i] = append(rates[i], rate)
		if measured++; measured%len(all) == 0 {
			var texts []string
			for j := 1; j < len(all); j++ {
				texts = append(texts, fmt.Sprintf("÷ %s %.2f", all[j].name, rates[0][round]/rates[j][round]))
			}
			logf("%s: %s, round %d: %s %.0f/s, %s", b.part, mix.name, round+1, all[0].name, rates[0][round], strings.Join(texts, ", "))
		}
		return nil
	})
	if err != nil {
		return err
	}
	for i, one := range all {
		b.add(medianFigure(mix.name+", "+one.name, "/s", rates[i]))
	}
	for i := 1; i < len(all); i++ {
		var aims []aim
		if all[i].name == postgresName {
			aims = append(aims, atLeast("ratio", mix.aim))
		}
		b.add(ratioFigure(mix.name+", "+all[0].name+" ÷ "+all[i].name, rates[0], rates[i], aims...))
	}
	return nil
}

// pageRoute is a way from a client to the shop.
type pageRoute struct {
	name, address string
	pids          []int // the proxies on that way; the shop's own CPU time does not count
}

// comparePageCosts measures the CPU time that the proxies spend on a page, in interleaved rounds.
func (b *bench) comparePageCosts(ctx context.Context, s *shops) error {
	costs := make([][]float64, len(s.routes))
	err := b.rounds(len(s.routes), func(_, i int) error {
		route := s.routes[i]
		before := processesCPUTime(route.pids)
		pages, _, err := new(shopLoad).run(ctx, route.address, 0, b.Time)
		if err != nil {
			return fmt.Errorf("%s: %w", route.name, err)
		}
		costs[i] = append(costs[i], float64(processesCPUTime(route.pids)-before)/float64(time.Microsecond)/float64(pages))
		return nil
	})
	if err != nil {
		return err
	}
	for i, route := range s.routes {
		b.add(medianFigure("CPU time per page, "+route.name, "µs", costs[i]))
	}
	return nil
}
