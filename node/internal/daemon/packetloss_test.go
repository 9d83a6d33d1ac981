package daemon

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/sys/virtualtest"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestSecondOfPacketLossKeepsTheTerm(t *testing.T) {
	testenv.Extended(t, "runs a long scenario")
	virtualtest.Run(t, func(t *testing.T) {
		l, h := startLife(t, Config{}, Config{})
		random := rand.New(rand.NewPCG(testenv.Seed(t), 0))
		term := l.term
		for range 20 {
			time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
			l.cut(h[:1], h[1:])
			l.cut(h[1:], h[:1])
			l.pass(time.Second)
			l.net.Heal()
			if l.pass(2 * time.Second); l.term != term || l.primary != h[0] {
				l.fail("the term has ended")
			}
		}
	})
}
