// Command tested generates docs/tested.md, which describes the injected faults, the checked invariants and
// the results.
//
//	go run ./testcluster/chaos/tested [FILE…]
//
// Each FILE is either a summary.json written by chaos/run or the output of chaos/life/run. Their combined
// results replace those stored in figures.json. Without arguments, the page is regenerated from
// figures.json.
package main

import (
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/lsnode/lsnode/testcluster/chaos"
	"github.com/lsnode/lsnode/testcluster/chaos/life"
)

// Paths of the stored test results and the generated page, relative to the module root.
const (
	figuresPath = "testcluster/chaos/tested/figures.json"
	pagePath    = "docs/tested.md"
)

func main() {
	flag.Parse()
	if err := run(".", flag.Args()); err != nil {
		fmt.Fprintln(os.Stderr, "tested:", err)
		os.Exit(1)
	}
}

// run generates docs/tested.md in the module at root. If files are given, it first overwrites figures.json
// with the results in those files.
func run(root string, files []string) error {
	path := filepath.Join(root, figuresPath)
	if len(files) > 0 {
		f, err := collect(files)
		if err != nil {
			return err
		}
		text, err := json.MarshalIndent(f, "", "\t")
		if err != nil {
			return fmt.Errorf("write figures: %w", err)
		}
		if err := os.WriteFile(path, append(text, '\n'), 0o644); err != nil {
			return fmt.Errorf("write figures: %w", err)
		}
	}
	f, err := readFigures(path)
	if err != nil {
		return err
	}
	page, err := f.page()
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(root, pagePath), []byte(page), 0o644)
}

func readFigures(path string) (f figures, err error) {
	text, err := os.ReadFile(path)
	if err != nil {
		return f, err
	}
	if err := json.Unmarshal(text, &f); err != nil {
		return f, fmt.Errorf("read %s: %w", path, err)
	}
	return f, nil
}

// collect adds up the results in files.
func collect(files []string) (f figures, err error) {
	for _, path := range files {
		text, err := os.ReadFile(path)
		if err != nil {
			return f, err
		}
		var runs chaos.Summary
		if json.Unmarshal(text, &runs) == nil {
			f.addRuns(runs.Results)
			continue
		}
		lives, err := life.ReadReports(strings.NewReader(string(text)))
		if err == nil && len(lives) == 0 {
			err = errors.New("there are neither chaos runs nor lives in it")
		}
		if err != nil {
			return f, fmt.Errorf("read %s: %w", path, err)
		}
		f.addLives(lives)
	}
	return f, nil
}
