package main

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"time"
)

// notePage is one of the pages with which the site is measured.
type notePage struct {
	name string // in notes.py
	// visitors is the number of visitors per host. Behind round robin, the rate is too high until their requests have
	// queued up at the primary. That is slow with a costly page, so such a page has fewer.
	visitors int
	length   float64 // of one measurement, as a multiple of -time
	aim      float64 // for three hosts ÷ one, with least connections and typicalWrites
}

var (
	costlyPage = notePage{name: "costly", visitors: 6, length: 1.5, aim: 2.6}
	cheapPage  = notePage{name: "cheap", visitors: 12, length: 0.5, aim: 2.2}
)

// typicalWrites is the percentage of writes to which the aims apply.
const typicalWrites = 5

var writePercents = []int{1, typicalWrites, 20}

// siteSetup is one way to run the site.
type siteSetup struct {
	name       string
	hosts      int
	addresses  []string // among which the visitors are divided; each visitor stays with its address
	replicated bool
	advised    bool // the manual advises this setup
}

// readScaling compares the request rate of a Django site on one host with the rate on three. Unreplicated copies of the one
// host show the most that three hosts can reach on this machine.
func (b *bench) readScaling(ctx context.Context) (err error) {
	for _, tool := range []string{"nginx", "gunicorn"} {
		if _, err := exec.LookPath(tool); err != nil {
			return &skipError{tool + " is not installed"}
		}
	}
	if err := b.noteVersion(ctx, "django", "python3", "-m", "django", "--version"); err != nil {
		return &skipError{"Django is not installed: " + err.Error()}
	}
	site := &noteSite{b: b}
	defer func() { err = errors.Join(err, site.close()) }()
	if err := site.start(ctx); err != nil {
		return err
	}
	setups := []siteSetup{
		{name: "one host", hosts: 1, addresses: site.copies[:1]},
		{name: "three unreplicated copies", hosts: siteHosts, addresses: site.copies},
		{name: "three hosts, least connections", hosts: siteHosts, addresses: []string{site.leastConnections}, replicated: true, advised: true},
		{name: "three hosts, round robin", hosts: siteHosts, addresses: []string{site.roundRobin}, replicated: true},
	}
	// Each worker loads Django's modules during its first requests.
	for _, setup := range setups {
		if _, err := b.loadSite(ctx, setup, cheapPage, typicalWrites); err != nil {
			return fmt.Errorf("warm up: %w", err)
		}
	}
	for _, page := range []notePage{costlyPage, cheapPage} {
		for _, writes := range writePercents {
			if err := b.compareSetups(ctx, setups, site.primary, page, writes); err != nil {
				return fmt.Errorf("%s page, %d%% writes: %w", page.name, writes, err)
			}
		}
	}
	return nil
}

// compareSetups measures all setups in interleaved rounds, and reports their rates relative to the first setup's.
func (b *bench) compareSetups(ctx context.Context, setups []siteSetup, primary string, page notePage, writes int) error {
	loads := make([][]*noteLoad, len(setups))
	err := b.rounds(len(setups), func(_, i int) error {
		load, err := b.loadSite(ctx, setups[i], page, writes)
		loads[i] = append(loads[i], load)
		return err
	})
	if err != nil {
		return err
	}
	prefix := fmt.Sprintf("%s page, %d%% writes: ", page.name, writes)
	oneHost := each(loads[0], (*noteLoad).rate)
	b.add(medianFigure(prefix+setups[0].name, "/s", oneHost))
	b.add(medianFigure(prefix+"CPU quota per request on one host", "ms", each(oneHost, func(rate float64) float64 { return 1000 * hostCores / rate })))
	for i := 1; i < len(setups); i++ {
		var aims []aim
		if setups[i].advised && writes == typicalWrites {
			aims = append(aims, atLeast("ratio", page.aim))
		}
		name := prefix + setups[i].name
		b.add(ratioFigure(name+" ÷ "+setups[0].name, each(loads[i], (*noteLoad).rate), oneHost, aims...))
		if setups[i].replicated {
			b.add(medianFigure(name+": reads on the primary", "%", each(loads[i], func(l *noteLoad) float64 { return l.readPercent(primary) })))
		}
	}
	return nil
}

// loadSite saturates one setup with new visitors, who keep their connections and cookies.
func (b *bench) loadSite(ctx context.Context, setup siteSetup, page notePage, writes int) (*noteLoad, error) {
	visitors := make([]browser, setup.hosts*page.visitors)
	for i := range visitors {
		visitors[i] = newBrowser(nil, setup.addresses[i%len(setup.addresses)])
	}
	length := time.Duration(page.length * float64(b.Time))
	load := newNoteLoad(page.name, writes, length/3, length)
	if err := load.run(ctx, visitors); err != nil {
		return nil, fmt.Errorf("%s: %w", setup.name, err)
	}
	return load, nil
}
