package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lsnode/lsnode/testcluster"
)

const pageSize = 4096 // SQLite's default, used by all benchmark databases

// repair corrupts 1% of the pages in a follower's file, bypassing SQLite, and times `lsnode verify --deep`,
// which rereads the whole file on both nodes and fetches the damaged pages. The baseline is reading the two
// files sequentially. Both start with a cold page cache.
func (b *bench) repair(ctx context.Context) error {
	c, err := b.cluster("cluster", testcluster.Options{Size: 2, Nonvoters: true, Args: []string{"--audit-interval", "0"}})
	if err != nil {
		return err
	}
	defer c.Close()
	if err := b.fill(firstDB(c), b.SizeMB*mega); err != nil {
		return err
	}
	limited, cancel := context.WithTimeout(ctx, 10*time.Minute)
	defer cancel()
	if err := c.Start(limited); err != nil {
		return err
	}
	files := []string{firstDB(c), c.Nodes[1].DB(testcluster.DatabaseName)}
	seed := uint64(time.Now().UnixNano())
	logf("repair: seed %d", seed)
	rng := newRand(seed)
	var took [2][]float64
	err = b.rounds(2, func(round, i int) error {
		var seconds float64
		var err error
		if i == 0 {
			seconds, err = readCold(files)
		} else if seconds, err = repairOnce(ctx, c, files, rng); err != nil {
			err = fmt.Errorf("seed %d: %w", seed, err)
		}
		took[i] = append(took[i], seconds)
		logf("repair: round %d, %s: %.2f s", round+1, []string{"reading", "repair"}[i], seconds)
		return err
	})
	if err != nil {
		return err
	}
	b.add(medianFigure(fmt.Sprintf("reading two files of %d MB", b.SizeMB), "s", took[0]))
	b.add(ratioFigure(fmt.Sprintf("finding and repairing 1%% of %d MB ÷ reading both files", b.SizeMB), took[1], took[0],
		atMost("ratio", 1.3)))
	return nil
}

// repairOnce corrupts the follower's database, files[1], and returns the seconds that "lsnode verify" takes
// to repair it.
func repairOnce(ctx context.Context, c *testcluster.Cluster, files []string, rng *rand.Rand) (float64, error) {
	damaged, err := damage(files[1], rng)
	if err != nil {
		return 0, err
	}
	if err := dropCaches(files); err != nil {
		return 0, err
	}
	begun := time.Now()
	// "lsnode verify" exits with an error if it finds damage, even after repairing it, so rely on its output.
	out, err := c.Nodes[0].Run(ctx, "verify", "--deep", "--json", testcluster.DatabaseName)
	took := time.Since(begun).Seconds()
	var results []struct {
		Nodes []struct {
			Damaged  int  `json:"damaged"`
			Repaired bool `json:"repaired"`
		} `json:"nodes"`
	}
	if jsonErr := json.Unmarshal([]byte(out), &results); jsonErr != nil || len(results) != 1 {
		return 0, errors.Join(fmt.Errorf("read what verify says: %q", out), jsonErr, err)
	}
	for _, n := range results[0].Nodes {
		if n.Damaged >= damaged*9/10 && n.Repaired {
			return took, nil
		}
	}
	return 0, fmt.Errorf("repair: of %d damaged pages verify says %s: %w", damaged, out, err)
}

func newRand(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 1)) }

// damage overwrites 16 bytes in 1% of the file's pages, never the first page, and returns the number of
// damaged pages.
func damage(path string, rng *rand.Rand) (int, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return 0, fmt.Errorf("damage file: %w", err)
	}
	defer f.Close()
	pages := size(path) / pageSize
	picked := map[int64]bool{}
	for int64(len(picked)) < max(1, pages/100) {
		picked[1+rng.Int64N(pages-1)] = true
	}
	var noise [16]byte
	for page := range picked {
		for i := range noise {
			noise[i] = byte(rng.Uint32())
		}
		if _, err := f.WriteAt(noise[:], page*pageSize+1000); err != nil {
			return 0, fmt.Errorf("damage file: %w", err)
		}
	}
	return len(picked), f.Sync()
}

// readCold returns the seconds it takes to read files with a cold page cache.
func readCold(files []string) (float64, error) {
	if err := dropCaches(files); err != nil {
		return 0, err
	}
	begun := time.Now()
	for _, path := range files {
		f, err := os.Open(path)
		if err != nil {
			return 0, fmt.Errorf("read file: %w", err)
		}
		_, err = io.CopyBuffer(struct{ io.Writer }{io.Discard}, struct{ io.Reader }{f}, make([]byte, 1<<20))
		if err = errors.Join(err, f.Close()); err != nil {
			return 0, fmt.Errorf("read file: %w", err)
		}
	}
	return time.Since(begun).Seconds(), nil
}

// dropCaches evicts files from the kernel's page cache.
func dropCaches(files []string) error {
	for _, path := range files {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return fmt.Errorf("drop file from cache: %w", err)
		}
		err = errors.Join(f.Sync(), unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED), f.Close())
		if err != nil {
			return fmt.Errorf("drop file from cache: %w", err)
		}
	}
	return nil
}
