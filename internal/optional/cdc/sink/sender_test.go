package sink

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
)

// unrecordedNode saves no offset until recording is set. Until then, SaveOffsets either hangs, or succeeds without
// effect, as for a database that is not registered.
type unrecordedNode struct {
	member
	hangs               bool
	recording, followed atomic.Bool
}

func (n *unrecordedNode) SaveOffsets(ctx context.Context, offsets map[Pair]string) error {
	for n.hangs && !n.recording.Load() && ctx.Err() == nil {
		time.Sleep(time.Second)
	}
	if !n.recording.Load() {
		return nil
	}
	return n.member.SaveOffsets(ctx, offsets)
}

func (n *unrecordedNode) Stalled(string) (time.Time, error) { return time.Time{}, nil }

func (n *unrecordedNode) Follow(ctx context.Context, _, _ string, _ changelog.Filter, _ func(changelog.Event) error) error {
	n.followed.Store(true)
	<-ctx.Done()
	return ctx.Err()
}

func TestUnrecordedProgressIsReportedAndResumesPromptly(t *testing.T) {
	for _, hangs := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			c := &cluster{offsets: map[Pair]string{}}
			n := &unrecordedNode{member: member{cluster: c}, hangs: hangs}
			s, _ := sendWith(t, n, c, "shop=http://127.0.0.1/#secret="+secret)
			began := time.Now()
			time.Sleep(stallTime / 2)
			if is := s.Status("app")[0]; is.Err != nil {
				t.Errorf("hangs %t: a short wait is reported: %v", hangs, is.Err)
			}
			time.Sleep(2 * stallTime)
			if is := s.Status("app")[0]; !errors.Is(is.Err, errUnrecorded) || !is.Since.Equal(began) {
				t.Errorf("hangs %t: after a long wait: %+v", hangs, is)
			}
			n.recording.Store(true)
			time.Sleep(3 * saveInterval)
			if is := s.Status("app")[0]; is.Err != nil || !n.followed.Load() {
				t.Errorf("hangs %t: delivery has not resumed: %+v", hangs, is)
			}
		})
	}
}
