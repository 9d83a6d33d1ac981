package replication

import (
	"context"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// slowJoiner is a cluster whose disk is so slow that it has not loaded its token when the first advice is due.
type slowJoiner struct{}

func (slowJoiner) Tokens() []secure.Token { return nil }

func (slowJoiner) Join(context.Context, []string) error {
	time.Sleep(3 * adviceInterval)
	return nil
}

func TestJoinSurvivesASlowLoadOfTheToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testenv.Must(t, Join(t.Context(), slowJoiner{}, []string{"127.0.0.1:1"}, slog.New(slog.DiscardHandler)))
	})
}
