// Command run applies random sequences of operator actions to clusters. See package life.
//
//	go run ./testcluster/chaos/life/run [-seed N] [-lives N] [-acts N] [-parallel N] [-life TEXT] [-only NAMES]
//
// If a sequence fails, the command prints how to repeat it, and finally exits with status 1.
package main

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/lsnode/lsnode/testcluster"
	"github.com/lsnode/lsnode/testcluster/app"
	"github.com/lsnode/lsnode/testcluster/chaos/life"
)

func main() {
	if os.Getenv(app.EnvName) != "" {
		os.Exit(app.Main(os.Args[1:], os.Stdout, os.Stderr))
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx); err != nil {
		fmt.Fprintln(os.Stderr, "life:", err)
		stop()
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	seed := flag.Uint64("seed", uint64(time.Now().UnixNano()), "seed of the first life; the others follow from it")
	lives := flag.Int("lives", 1, "how many")
	acts := flag.Int("acts", 50, "how many acts a life has")
	parallel := flag.Int("parallel", 1, "how many lives at a time")
	text := flag.String("life", "", "the one life to live, as a fault prints it: SETTING:ACT.N,ACT.N…")
	only := flag.String("only", "", "names of acts to choose from, with commas between; empty: the selection")
	dir := flag.String("dir", "", "where files go; default a new directory")
	timing := flag.String("timing", "", "--timing of the nodes; empty: auto, which the act raise-timing needs")
	keep := flag.Bool("keep", false, "keep the files of all lives")
	quiet := flag.Bool("quiet", false, "print no single acts")
	flag.Parse()
	plans, err := plansOf(*text, *only, *seed, *lives, *acts)
	if err != nil {
		return err
	}
	o := life.Options{Dir: *dir, Timing: *timing, Keep: *keep}
	if !*quiet {
		o.OnProgress = func(line string) { fmt.Println(line) }
	}
	if err := prepare(ctx, &o); err != nil {
		return err
	}
	faults := 0
	for r := range life.RunAll(ctx, o, plans, *parallel) {
		if ctx.Err() != nil {
			continue // discard the result of an interrupted run
		}
		fmt.Print(r.Report())
		if r.Fault != nil {
			faults++
		}
	}
	if faults > 0 {
		return fmt.Errorf("%d of %d lives ended with a fault; their files are in %s", faults, len(plans), o.Dir)
	}
	return ctx.Err()
}

func plansOf(text, only string, seed uint64, lives, acts int) ([]life.Plan, error) {
	if text != "" {
		p, err := life.ParseLife(text)
		p.Seed = seed
		return []life.Plan{p}, err
	}
	var names []string
	if only != "" {
		names = strings.Split(only, ",")
	}
	return life.Plans(seed, lives, acts, names...), nil
}

func prepare(ctx context.Context, o *life.Options) (err error) {
	if o.Dir == "" {
		o.Dir, err = os.MkdirTemp("", "lsnode-life-")
	} else if o.Dir, err = filepath.Abs(o.Dir); err == nil {
		err = os.MkdirAll(o.Dir, 0o755)
	}
	if err != nil {
		return fmt.Errorf("make directory: %w", err)
	}
	if o.Apps, err = app.Self(); err != nil {
		return err
	}
	o.Apps.Env = append(o.Apps.Env, "GOMAXPROCS=1")
	o.Binary, err = testcluster.Build(ctx, ".")
	return err
}
