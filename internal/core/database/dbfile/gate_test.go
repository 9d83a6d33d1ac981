package dbfile

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
)

func TestPromiseWaitsForWhatIsUnderWay(t *testing.T) {
	g := NewGate()
	release, err := g.Enter(5)
	if err != nil {
		t.Fatal(err)
	}
	promised := make(chan struct{})
	go func() { defer close(promised); g.Promise(6) }()
	select {
	case <-promised:
		t.Fatal("promised while something of a lower epoch was being logged")
	case <-time.After(dbtest.Briefly):
	}
	release()
	dbtest.Within(t, promised, "promise")
}

func TestGateRefusesLowerEpochs(t *testing.T) {
	g := NewGate()
	g.Promise(6)
	if _, err := g.Enter(5); !errors.Is(err, ErrPromised) {
		t.Errorf("epoch 5 after promising 6: %v", err)
	}
	// A late promise for epoch 4 must not undo the promise for epoch 6.
	g.Promise(4)
	if _, err := g.Enter(5); !errors.Is(err, ErrPromised) {
		t.Errorf("epoch 5 after promising 4 late: %v", err)
	}
	for _, epoch := range []walstream.Epoch{6, 7} {
		release, err := g.Enter(epoch)
		if err != nil {
			t.Fatalf("epoch %d: %v", epoch, err)
		}
		release()
	}
	refused := make(chan struct{})
	// Promise would hang here if a failed call to Enter had leaked its lock.
	go func() { defer close(refused); g.Promise(8) }()
	dbtest.Within(t, refused, "promise after refusals")
}

// Promising epoch 6 cancels the contexts for epoch 5, but not those for epoch 6.
func TestPromiseEndsWhatIsUnderALowerEpoch(t *testing.T) {
	g := NewGate()
	lower, cancel := g.WithEpoch(t.Context(), 5)
	defer cancel()
	same, cancelSame := g.WithEpoch(t.Context(), 6)
	defer cancelSame()
	g.Promise(6)
	dbtest.Within(t, lower.Done(), "end of the lower epoch's pull")
	if cause := context.Cause(lower); !errors.Is(cause, ErrPromised) {
		t.Errorf("it ended because of %v", cause)
	}
	late, cancelLate := g.WithEpoch(t.Context(), 5)
	defer cancelLate()
	dbtest.Within(t, late.Done(), "end of a pull that begins too late")
	ended, cancelEnded := g.WithEpoch(t.Context(), 6)
	cancelEnded()
	if context.Cause(ended) == nil || errors.Is(context.Cause(ended), ErrPromised) {
		t.Errorf("cancelled: %v", context.Cause(ended))
	}
	if same.Err() != nil {
		t.Error("the promised epoch's own pull was ended as well")
	}
}
