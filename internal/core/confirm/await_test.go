package confirm

import (
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

const ms = time.Millisecond

var errDeposed = errors.New("not the primary")

func at(d time.Duration) time.Time { return time.Unix(1000, 0).Add(d) }

func TestJudge(t *testing.T) {
	// The request takes from 100 to 110 ms, so the period started at 20 to 30 ms, and ended at 70 to 80 ms.
	handedOver := Response{Err: errDeposed, Evidence: Evidence{HandedOver: &Period{StartedAgo: 80 * ms, EndedAgo: 30 * ms}}}
	for name, c := range map[string]struct {
		response Response
		start    time.Duration
		want     verdict
	}{
		"before the period":            {handedOver, 19 * ms, unconfirmed},
		"possibly before the period":   {handedOver, 30 * ms, imprecise},
		"early in the period":          {handedOver, 31 * ms, confirmed},
		"late in the period":           {handedOver, 69 * ms, confirmed},
		"possibly after the period":    {handedOver, 70 * ms, imprecise},
		"after the period":             {handedOver, 81 * ms, unconfirmed},
		"a period without times":       {Response{Err: errDeposed, Evidence: Evidence{HandedOver: new(Period)}}, 50 * ms, unconfirmed},
		"an error without evidence":    {Response{Err: errDeposed}, 50 * ms, unconfirmed},
		"a pending outcome":            {Response{Err: errDeposed, Evidence: Evidence{Pending: true}}, 50 * ms, pending},
		"synced, always writable":      {Response{}, 0, confirmed},
		"synced, opened earlier":       {Response{OpenMS: 80}, 31 * ms, confirmed},
		"synced, possibly later":       {Response{OpenMS: 80}, 30 * ms, imprecise},
		"synced, within the rounding":  {Response{OpenMS: 80}, 20 * ms, imprecise},
		"synced, opened after a lapse": {Response{OpenMS: 80}, 18 * ms, unconfirmed},
	} {
		t.Run(name, func(t *testing.T) {
			c.response.Sent, c.response.Received = at(100*ms), at(110*ms)
			if got := c.response.judge(at(c.start)); got != c.want {
				t.Errorf("verdict = %d, want %d", got, c.want)
			}
		})
	}
}

func TestNoShiftOrDelayConfirmsACommitOutsideThePeriod(t *testing.T) {
	rng := rand.New(rand.NewPCG(testenv.Seed(t), 0))
	upTo := func(limit time.Duration) time.Duration { return time.Duration(rng.Int64N(int64(limit))) }
	const from, until = 100 * ms, 200 * ms // on the node's clock, like start and now
	for range 20_000 {
		shift := upTo(48*time.Hour) - 24*time.Hour
		start := upTo(300 * ms)
		now := 300 * ms
		delay := time.Second
		_, err := Await(t.Context(), at(start+shift), func() Response {
			r := Response{Sent: at(now + shift), Err: errDeposed}
			now += upTo(delay)
			r.HandedOver = &Period{StartedAgo: now - from, EndedAgo: now - until}
			now += upTo(delay)
			r.Received = at(now + shift)
			delay = max(delay/2, 1)
			return r
		})
		if inside := from < start && start < until; (err == nil) != inside {
			t.Fatalf("start %v, shift %v: error %v, want confirmed = %t", start, shift, err, inside)
		}
	}
}

func TestOneFastResponseAmongManySlowOnesConfirms(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		syncs := 0
		_, err := Await(t.Context(), at(25*ms), func() Response {
			if syncs++; syncs < 4*maxImprecise {
				return Response{Sent: at(100 * ms), Received: at(110 * ms), OpenMS: 80}
			}
			return Response{Sent: at(100 * ms), Received: at(101 * ms), OpenMS: 80}
		})
		testenv.Must(t, err)
	})
}

func TestLastingDoubtIsUnconfirmed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for want, r := range map[error]Response{
			ErrInterrupted: {Sent: at(100 * ms), Received: at(110 * ms), OpenMS: 80},
			errDeposed:     {Err: errDeposed, Evidence: Evidence{Pending: true}},
		} {
			if _, err := Await(t.Context(), at(25*ms), func() Response { return r }); err != want {
				t.Errorf("Await() = %v, want %v", err, want)
			}
		}
	})
}
