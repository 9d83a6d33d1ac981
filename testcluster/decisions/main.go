// Command decisions takes two lsnode programs through the same mishaps with a database's file, and
// prints where they end differently. README.md has a result.
//
//	go run ./testcluster/decisions -old BIN -new BIN [-only REGEXP] [-parallel N] [-dir DIR]
//
// A cell is FAULT/WHERE/WHEN. One that differs, or raises an alarm, is run twice more. Files and logs
// of such cells stay. It needs the sqlite3 shell, which is the application.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "decisions:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context) error {
	before, after := flag.String("old", "", "the one lsnode program"), flag.String("new", "", "the other")
	only := flag.String("only", "", "regular expression for FAULT/WHERE/WHEN; default all")
	parallel := flag.Int("parallel", 3, "clusters at a time")
	dir := flag.String("dir", "", "below which files and logs go; default the temporary directory")
	flag.Parse()
	wanted, err := regexp.Compile(*only)
	if err != nil || *before == "" || *after == "" || *parallel < 1 {
		return errors.Join(err, errors.New("usage: -old BIN -new BIN [-only REGEXP] [-parallel N] [-dir DIR]"))
	}
	if *dir, err = os.MkdirTemp(*dir, "decisions"); err != nil {
		return err
	}
	saw, err := try(ctx, cell{control, "primary", "running"}, *after, filepath.Join(*dir, "control"))
	fmt.Printf("files in %s\ncontrol, one confirmed row deleted: %s\n", *dir, saw)
	if err != nil || !strings.Contains(saw, "LOST") {
		return errors.Join(err, errors.New("the control's lost row was not noticed"))
	}
	cells := slices.DeleteFunc(matrix(), func(c cell) bool { return !wanted.MatchString(c.String()) })
	rows := make([]string, len(cells))
	var g errgroup.Group
	g.SetLimit(*parallel)
	for i, c := range cells {
		if ctx.Err() != nil {
			break
		}
		g.Go(func() (err error) {
			rows[i], err = compare(ctx, c, [2]string{*before, *after}, *dir)
			return err
		})
	}
	err = g.Wait()
	fmt.Printf("\n%d cells\n\n| cell | | old | new |\n|---|---|---|---|\n%s", len(cells), strings.Join(rows, ""))
	return err
}

// compare runs a cell with both programs and prints its line. It returns a row of the table if they differ.
func compare(ctx context.Context, c cell, programs [2]string, dir string) (string, error) {
	dir = filepath.Join(dir, strings.ReplaceAll(c.String(), "/", "_"))
	seen := [2]map[string]int{{}, {}}
	for round := range 3 {
		var saw [2]string
		for i, name := range []string{"old", "new"} {
			var err error
			saw[i], err = try(ctx, c, programs[i], filepath.Join(dir, fmt.Sprint(name, round+1)))
			if err != nil {
				fmt.Printf("%s: not run: %v\n", c, err)
				return "", fmt.Errorf("%s: %w", c, err)
			}
			seen[i][saw[i]]++
		}
		if round == 0 && saw[0] == saw[1] && !strings.Contains(saw[0], alarm) {
			fmt.Printf("%s: same: %s\n", c, saw[0])
			return "", os.RemoveAll(dir)
		}
	}
	kind := "varies"
	if maps.Equal(seen[0], seen[1]) {
		fmt.Printf("%s: same: %s\n", c, tally(seen[0]))
		return "", nil
	} else if len(seen[0]) == 1 && len(seen[1]) == 1 {
		kind = "stable"
	}
	fmt.Printf("%s: %s: old %s; new %s\n", c, kind, tally(seen[0]), tally(seen[1]))
	return fmt.Sprintf("| %s | %s | %s | %s |\n", c, kind, tally(seen[0]), tally(seen[1])), nil
}

// tally says how often each outcome was seen.
func tally(seen map[string]int) string {
	var all []string
	for _, saw := range slices.Sorted(maps.Keys(seen)) {
		all = append(all, fmt.Sprintf("%d× (%s)", seen[saw], saw))
	}
	return strings.Join(all, " ")
}
