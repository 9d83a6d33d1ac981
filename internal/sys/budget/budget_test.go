package budget

import (
	"errors"
	"io"
	"strings"
	"testing"
	"testing/iotest"
	"testing/synctest"
)

func TestClaimsShareOneLimit(t *testing.T) {
	const mib = 1 << 20
	b := New(4 * mib)
	first, second, urgent := &Claim{Budget: b}, &Claim{Budget: b}, &Claim{Budget: b, Urgent: true}
	raise := func(rule string, c *Claim, size int64, want bool) {
		t.Helper()
		if got := c.Raise(size); got != want {
			t.Fatalf("%s: Raise(%d) = %t, want %t", rule, size, got, want)
		}
	}
	raise("an unused budget has room", first, 2*mib, true)
	raise("a smaller size is covered", first, mib, true)
	raise("large claims get three quarters", second, mib, true)
	raise("large claims get no more", second, mib+1, false)
	raise("a failed claim holds nothing", first, 3*mib, true)
	raise("medium claims get the last quarter", second, medium, true)
	raise("urgent claims get the last quarter", urgent, mib-medium, true)
	raise("the limit holds for all", &Claim{Budget: b, Urgent: true}, Free+1, false)
	raise("small claims are free", &Claim{Budget: b}, Free, true)
	for _, c := range []*Claim{first, first, second, urgent} {
		c.Release()
	}
	raise("a released claim stays empty", first, mib, false)
	if b.used != 0 {
		t.Errorf("%d bytes are in use after all releases, want 0", b.used)
	}
}

func TestReadAll(t *testing.T) {
	for name, c := range map[string]struct {
		sent, announced int
		want            error
	}{
		"empty":                   {0, 0, nil},
		"known length":            {700_001, 700_001, nil},
		"unknown length":          {100_001, -1, nil},
		"too large":               {1 << 20, 1 << 20, ErrExhausted},
		"too large, unknown":      {1 << 20, -1, ErrExhausted},
		"an announcement is free": {100_000, 1 << 30, io.ErrUnexpectedEOF},
	} {
		t.Run(name, func(t *testing.T) {
			claim, text := &Claim{Budget: New(1 << 20)}, strings.Repeat("abc", c.sent)[:c.sent]
			other := &Claim{Budget: claim.Budget}
			other.Raise(2 * Free)
			got, err := claim.ReadAll(iotest.HalfReader(strings.NewReader(text)), int64(c.announced))
			if !errors.Is(err, c.want) {
				t.Fatalf("ReadAll() = %v, want %v", err, c.want)
			}
			if err == nil && string(got) != text {
				t.Errorf("the %d bytes read differ from the %d sent", len(got), len(text))
			}
			if other.Release(); err != nil && claim.Budget.used != 0 {
				t.Errorf("the failed request holds %d bytes, want 0", claim.Budget.used)
			}
		})
	}
}

func TestOnlyLargeConversionsTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, started, finish := New(64<<20), make(chan int, 3), make(chan struct{})
		for _, size := range []int{2 << 20, 2 << 20, Free} {
			go (&Claim{Budget: b}).Convert(t.Context(), make([]byte, size), func(body []byte) ([]byte, error) {
				started <- size
				<-finish
				return append(body, body...), nil
			})
			synctest.Wait()
		}
		if len(started) != 2 {
			t.Errorf("%d conversions are running, want a large and a small one", len(started))
		}
		close(finish)
		synctest.Wait()
		if b.used != 8<<20 {
			t.Errorf("the results hold %d bytes, want %d", b.used, 8<<20)
		}
	})
}

func TestOnlyASoleRequestMayOutgrowTheBudget(t *testing.T) {
	b := New(1 << 20)
	grow := func([]byte) ([]byte, error) { return make([]byte, 2<<20), nil }
	for i, want := range []error{nil, ErrExhausted} {
		if _, err := (&Claim{Budget: b}).Convert(t.Context(), make([]byte, 2*Free), grow); err != want {
			t.Errorf("request %d: Convert() = %v, want %v", i+1, err, want)
		}
	}
}
