package daemon

import (
	"regexp"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestEachSurvivorWarnsOnceOfAFailoverAndADeadVoter(t *testing.T) {
	testenv.Extended(t, "runs a cluster through two long outages")
	virtualtest.Run(t, func(t *testing.T) {
		l, _ := startLife(t, Config{}, Config{})
		for round := 1; round <= 2; round++ {
			l.primary.crash(true)
			l.pass(45 * time.Second)
			l.repair()
			l.pass(2 * time.Second)
			l.log.mu.Lock()
			text := l.log.text.String()
			l.log.mu.Unlock()
			for _, warning := range []string{"the cluster has failed over", "a voter is down"} {
				if got := len(regexp.MustCompile("level=WARN.*"+warning).FindAllString(text, -1)); got != 2*round {
					l.fail("%d warnings that %s, want %d", got, warning, 2*round)
				}
			}
		}
	})
}
