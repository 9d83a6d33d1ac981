package parts

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

// forwardOnly is a body that fails unless it is read once and in order.
type forwardOnly struct {
	store.Body
	at int64
}

func (b *forwardOnly) ReadAt(p []byte, off int64) (int, error) {
	if off != b.at {
		return 0, errors.New("out of order")
	}
	b.at += int64(len(p))
	return b.Body.ReadAt(p, off)
}

func TestPartIsRetriedWithoutReadingTheBodyAgain(t *testing.T) {
	want := []byte(strings.Repeat("abcdefg", 15))
	size := Size(int64(len(want)), 5, 11)
	count := Count(int64(len(want)), size)
	got, last := make([][]byte, count), make(chan struct{})
	err := Send(t.Context(), &forwardOnly{Body: store.Bytes(want)}, size, time.Second, func(_ context.Context, i int, part store.Body) (err error) {
		got[i], _ = io.ReadAll(io.NewSectionReader(part, 0, part.Size()))
		switch i {
		case 0: // sent again after all the others
			<-last
			got[i], err = io.ReadAll(io.NewSectionReader(part, 0, part.Size()))
		case len(got) - 1:
			close(last)
		}
		return err
	})
	if err != nil || count != 11 || !bytes.Equal(bytes.Join(got, nil), want) {
		t.Errorf("%q: %v", got, err)
	}
}

// failingBody is a body whose reads fail with the result of check.
type failingBody struct {
	store.Body
	check func(part int) error
}

func (b failingBody) ReadAt(p []byte, off int64) (int, error) {
	if err := b.check(int(off)); err != nil {
		return 0, err
	}
	return b.Body.ReadAt(p, off)
}

func TestSendWaitsOnlyForOutageAfterProgress(t *testing.T) {
	down := OutageError{errors.New("down")}
	for name, c := range map[string]struct {
		from     int // the first part that fails
		err      error
		lasts    time.Duration
		inBody   bool
		succeeds bool
	}{
		"short outage":          {6, down, 4 * time.Minute, false, true},
		"throttling":            {6, &store.BusyError{Err: down.Err}, 4 * time.Minute, false, true},
		"outage of a download":  {6, down, 4 * time.Minute, true, true},
		"long outage":           {6, down, 6 * time.Minute, false, false},
		"outage from the start": {0, down, time.Second, false, false},
		"other error":           {6, store.ErrDenied, time.Second, false, false},
		"other error in a read": {6, io.ErrClosedPipe, time.Second, true, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				end, got := time.Now().Add(c.lasts), make([]byte, 10)
				check := func(inBody bool, part int) error {
					if inBody == c.inBody && part >= c.from && time.Now().Before(end) {
						return c.err
					}
					return nil
				}
				body := failingBody{store.Bytes([]byte("0123456789")), func(part int) error { return check(true, part) }}
				err := Send(t.Context(), body, 1, 5*time.Second, func(_ context.Context, i int, part store.Body) error {
					_, _ = part.ReadAt(got[i:i+1], 0)
					return check(false, i)
				})
				if c.succeeds && (err != nil || string(got) != "0123456789") || !c.succeeds && !errors.Is(err, c.err) {
					t.Errorf("%q: %v", got, err)
				}
			})
		})
	}
}

func TestCancellationEndsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := Outlast(ctx, time.Hour, IsOutage, func() error { return OutageError{io.ErrUnexpectedEOF} })
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Error(err)
		}
	})
}

func TestThousandPartsHold32GB(t *testing.T) {
	for total, want := range map[int64]int64{17 << 20: 8 << 20, 8e9: 8 << 20, 16e9: 16e6, 32e9: Roomy} {
		if size := Size(total, 16<<20, 1000); size != want || Count(total, size) > 1000 {
			t.Errorf("%d bytes: parts of %d, want %d", total, size, want)
		}
	}
}
