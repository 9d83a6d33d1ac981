package consensus_test

import (
	"bufio"
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/internal/consensus"
	"github.com/lsnode/lsnode/cluster/mux"
	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// victimDir is the environment variable that passes the Raft directory to the child process.
const victimDir = "LSNODE_TEST_CONSENSUS_DIR"

// TestVictim is the child process of TestKilledWhileApplying. It applies consecutive numbers, continuing
// from the stored state, and prints each one that is acknowledged.
func TestVictim(t *testing.T) {
	dir := os.Getenv(victimDir)
	if dir == "" {
		t.Skip("is run by TestKilledWhileApplying")
	}
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	c, state := openAlone(ctx, t, dir)
	for i := len(state.get()); ; i++ {
		if _, err := c.Apply(ctx, []byte(fmt.Sprint(i))); err != nil {
			t.Fatal(err)
		}
		fmt.Printf("ok %d\n", i)
	}
}

// openAlone opens a single-node cluster and waits until its log is replayed.
func openAlone(ctx context.Context, t *testing.T, dir string) (*consensus.Consensus, *list) {
	t.Helper()
	credentials, err := secure.NewCredentials(secure.NewToken(), "a")
	if err != nil {
		t.Fatal(err)
	}
	m, err := mux.Listen(ctx, mux.Config{Listen: "127.0.0.1:0", Credentials: credentials})
	if err != nil {
		t.Fatal(err)
	}
	state := &list{}
	c, err := consensus.Open(consensus.Config{Dir: dir, Mux: m, Machine: state})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = c.Close()
		_ = m.Close()
	})
	if !c.HasState() {
		if err := c.Bootstrap(ctx); err != nil {
			t.Fatal(err)
		}
	}
	if err := c.StandAlone(); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Lead(ctx); err != nil {
		t.Fatal(err)
	}
	if err := c.Barrier(ctx); err != nil {
		t.Fatal(err)
	}
	return c, state
}

// After SIGKILL at a random moment, every acknowledged command is present exactly once and in order.
func TestKilledWhileApplying(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	seed := testenv.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	dir := t.TempDir()
	acknowledged := 0
	for range 4 {
		victim := exec.Command(os.Args[0], "-test.run=^TestVictim$")
		victim.Env = append(os.Environ(), victimDir+"="+dir)
		out, err := victim.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := victim.Start(); err != nil {
			t.Fatal(err)
		}
		lines, until := bufio.NewScanner(out), acknowledged+1+random.IntN(100)
		for lines.Scan() {
			if n, err := fmt.Sscanf(lines.Text(), "ok %d", &acknowledged); n != 1 {
				t.Fatalf("victim says %q (%v)", lines.Text(), err)
			}
			if acknowledged == until {
				_ = victim.Process.Kill()
			}
		}
		_ = victim.Wait() // an error is expected, because the process was killed
	}
	ctx, cancel := context.WithTimeout(t.Context(), 60*time.Second)
	defer cancel()
	_, state := openAlone(ctx, t, dir)
	var want []string
	for i := range max(len(state.get()), acknowledged+1) {
		want = append(want, fmt.Sprint(i))
	}
	if got := state.get(); !slices.Equal(got, want) {
		t.Errorf("acknowledged up to %d, and there are %d: %v", acknowledged, len(got), got)
	}
	t.Logf("%d acknowledged, %d there", acknowledged+1, len(state.get()))
}
