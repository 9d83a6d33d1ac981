package verify

import (
	"errors"
	"slices"
	"testing"

	"github.com/lsnode/lsnode/archive/restore"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/internal/core/database/structure"
	"github.com/lsnode/lsnode/internal/core/replication/fate"
	"github.com/lsnode/lsnode/walstream"
)

func position(epoch walstream.Epoch, txid walstream.TXID) walstream.Position {
	return walstream.Position{Epoch: epoch, TXID: txid, Checksum: walstream.ChecksumFlag | walstream.Checksum(epoch)<<32 | walstream.Checksum(txid)}
}

func span(epoch walstream.Epoch, from, to walstream.TXID) structure.Span {
	return structure.Span{From: position(epoch, from), To: position(epoch, to)}
}

func TestPassesOnLostCommitsDoNotCount(t *testing.T) {
	line := state.Timeline{Terms: []state.Term{{Epoch: 1}, {Epoch: 2, Start: map[string]state.Position{"app": position(1, 10)}}}}
	lostStart := structure.Span{From: position(1, 11), To: position(2, 15)}
	got := onTimeline([]structure.Span{span(1, 2, 5), span(1, 8, 12), lostStart, span(2, 16, 99)},
		fate.View{Timeline: line, Database: "app", Has: position(2, 20)})
	if want := []structure.Span{span(2, 15, 15), span(1, 2, 5)}; !slices.Equal(got, want) {
		t.Errorf("onTimeline() = %v, want %v", got, want)
	}
}

func TestNewestRestorable(t *testing.T) {
	spans := []structure.Span{span(1, 20, 25), span(1, 5, 10)}
	unreachable := errors.New("connection refused")
	for _, tt := range []struct {
		name          string
		points        []walstream.Position // newest first
		otherwise     error
		advised, want walstream.TXID
	}{
		{name: "the pass itself", points: []walstream.Position{position(1, 25), position(1, 22)}, want: 25},
		{name: "inside the span", points: []walstream.Position{position(1, 26), position(1, 20)}, want: 20},
		{name: "older span", points: []walstream.Position{position(1, 19), position(1, 7)}, want: 7},
		{name: "between the spans", points: []walstream.Position{position(1, 19), position(1, 4)}},
		{name: "other content", points: []walstream.Position{position(2, 25)}, otherwise: restore.ErrTooEarly},
		{name: "expired", otherwise: restore.ErrTooEarly, advised: 22},
		{name: "unreachable", otherwise: unreachable, want: 25},
		{name: "unreachable after advice", otherwise: unreachable, advised: 22, want: 22},
	} {
		got := newestRestorable(spans, tt.advised, func(txid walstream.TXID) (walstream.Position, error) {
			if i := slices.IndexFunc(tt.points, func(p walstream.Position) bool { return p.TXID <= txid }); i >= 0 {
				return tt.points[i], nil
			}
			return walstream.Position{}, tt.otherwise
		})
		if got != tt.want {
			t.Errorf("%s: got %d, want %d", tt.name, got, tt.want)
		}
	}
}
