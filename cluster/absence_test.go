package cluster

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/member"
	"github.com/lsnode/lsnode/cluster/promote"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/sys/virtualtest"
)

// The last primary has died in epoch 2. The candidate followed it in epoch 1.
func TestAbsentCandidateWaitsForTheLastPrimary(t *testing.T) {
	const forever = time.Hour
	for name, tt := range map[string]struct {
		third           string // the other voter that has responded
		present, chosen bool
		sustained       uint64
		want            time.Duration
	}{
		"present":                       {third: "witness", present: true, sustained: 2},
		"absent from a long term":       {third: "witness", sustained: 2, want: forever},
		"absent, although chosen":       {third: "witness", chosen: true, sustained: 2, want: forever},
		"absent, with an older witness": {third: "witness", want: forever},
		"absent from a brief term":      {third: "witness", sustained: 1, want: member.StartTogether},
		"absent, with another replica":  {third: "host", want: member.StartTogether},
	} {
		virtualtest.RunSub(t, name, func(t *testing.T) {
			c, err := Open(t.Context(), Config{DataDir: t.TempDir(), Name: "n1", Logger: slog.New(slog.DiscardHandler)})
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			s := state.New()
			s.Nodes = map[string]state.Node{"witness": {ID: "witness", Witness: true}}
			snapshot, err := s.Encode()
			if err := errors.Join(err, c.Machine.Restore(snapshot)); err != nil {
				t.Fatal(err)
			}
			c.presence.Granted(1, true)
			c.presence.Granted(2, tt.present)
			d := &candidate{c: c, chosen: tt.chosen, voters: []string{c.Self(), "last", tt.third},
				previous: state.Primary{Node: "last", Epoch: 2}, timeline: state.Timeline{Terms: []state.Term{{Epoch: 2, Node: "last"}}}}
			d.sustained.Store(tt.sustained)
			results, reachable := make(chan positionResult, 1), make(chan bool)
			results <- positionResult{answer: promote.Answer{Node: "last"}, err: ErrUnreachable}
			close(reachable)
			ctx, cancel := context.WithTimeout(t.Context(), forever)
			defer cancel()
			_, err = d.awaitLastPrimary(ctx, results, []promote.Answer{{Node: c.Self()}, {Node: tt.third}}, reachable)
			if waited := time.Since(c.opened); waited != tt.want || (err != nil) != (tt.want == forever) {
				t.Errorf("waited %v, want %v: %v", waited, tt.want, err)
			}
		})
	}
}
