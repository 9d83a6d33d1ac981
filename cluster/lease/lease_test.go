package lease

import (
	"errors"
	"math/rand"
	"testing"
	"testing/quick"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

const ms = time.Millisecond

var lan = Timing{Renewal: 100 * ms, Lease: 600 * ms, Margin: 100 * ms}

func TestHolder(t *testing.T) {
	for name, c := range map[string]struct {
		voters   []string
		answered map[string]time.Duration
		want     time.Duration
	}{
		"sole voter":                         {[]string{"a"}, nil, Forever},
		"not a voter":                        {[]string{"b"}, map[string]time.Duration{"a": 10 * ms}, 0},
		"no voters":                          {nil, map[string]time.Duration{"a": 10 * ms}, 0},
		"three, nobody has answered":         {[]string{"a", "b", "c"}, nil, 0},
		"three, only itself":                 {[]string{"a", "b", "c"}, map[string]time.Duration{"a": 10 * ms}, 0},
		"three, two":                         {[]string{"a", "b", "c"}, map[string]time.Duration{"a": 20 * ms, "b": 10 * ms}, 510 * ms},
		"three, all: the second newest":      {[]string{"a", "b", "c"}, map[string]time.Duration{"a": 30 * ms, "b": 10 * ms, "c": 20 * ms}, 520 * ms},
		"three, without itself":              {[]string{"a", "b", "c"}, map[string]time.Duration{"b": 10 * ms, "c": 20 * ms}, 510 * ms},
		"two need both":                      {[]string{"a", "b"}, map[string]time.Duration{"a": 30 * ms}, 0},
		"four need three":                    {[]string{"a", "b", "c", "d"}, map[string]time.Duration{"a": 40 * ms, "b": 30 * ms, "c": 20 * ms, "d": 10 * ms}, 520 * ms},
		"answers of others don't count":      {[]string{"a", "b", "c"}, map[string]time.Duration{"a": 40 * ms, "x": 40 * ms, "y": 40 * ms}, 0},
		"five, the third newest":             {[]string{"a", "b", "c", "d", "e"}, map[string]time.Duration{"a": 50 * ms, "c": 20 * ms, "d": 40 * ms}, 520 * ms},
		"an answer sent at time zero is one": {[]string{"a", "b"}, map[string]time.Duration{"a": 0, "b": 0}, 500 * ms},
	} {
		t.Run(name, func(t *testing.T) {
			h := NewHolder(3, "a", lan)
			h.SetVoters(c.voters)
			for node, sent := range c.answered {
				h.Answered(node, sent)
				h.Answered(node, sent-5*ms) // a late response does not shorten the lease
			}
			if got := h.Until(); got != c.want {
				t.Errorf("until %v, want %v", got, c.want)
			}
			if c.want > 0 && (!h.Valid(c.want-1) || h.Valid(c.want)) {
				t.Error("Valid and Until differ")
			}
			h.Resign()
			if h.Until() != 0 || h.Valid(0) {
				t.Error("it is valid after it was given up")
			}
		})
	}
}

// TestHolderKeepsLeaseWhileVotersCome checks that a renewal granted by a non-voter counts toward the lease
// as soon as that member becomes a voter.
func TestHolderKeepsLeaseWhileVotersCome(t *testing.T) {
	h := NewHolder(1, "a", lan)
	h.SetVoters([]string{"a"})
	for _, m := range []string{"a", "b", "c"} {
		h.Answered(m, 1000*ms)
	}
	for _, voters := range [][]string{{"a", "b"}, {"a", "b", "c"}} {
		h.SetVoters(voters)
		if got := h.Until(); got != 1500*ms {
			t.Errorf("with %v until %v", voters, got)
		}
	}
	if !h.Fresh("b", 1499*ms) || h.Fresh("b", 1500*ms) || h.Fresh("d", 0) {
		t.Error("freshness is wrong")
	}
}

// step is one event at a voter, with the expected result.
type step struct {
	at  time.Duration
	op  string // renew, ask, fenced, primary or deposed
	arg uint64 // epoch
	// The last field is the previous primary's epoch, which is passed to Voter.Ask. Other operations ignore it.
	last uint64
	// want is the expected result. For a renewal, it is "ok" or "no". For a candidate's request, it is "ok",
	// "refuse" or a time to wait. Other events have none.
	want string
}

func TestVoter(t *testing.T) {
	const origin = time.Hour
	for name, c := range map[string]struct {
		promised uint64
		steps    []step
	}{
		"there was no primary yet": {0, []step{{0, "ask", 1, 0, "ok"}}},
		"after its start": {0, []step{
			{0, "ask", 2, 1, "600ms"}, {599 * ms, "ask", 2, 1, "1ms"}, {600 * ms, "ask", 2, 1, "ok"},
		}},
		"after a promise": {0, []step{
			{1000 * ms, "renew", 1, 0, "ok"}, {1500 * ms, "renew", 1, 0, "ok"},
			{1600 * ms, "ask", 2, 1, "500ms"}, {2100 * ms, "ask", 2, 1, "ok"},
		}},
		"no promise below what was answered": {0, []step{
			{1000 * ms, "ask", 2, 1, "ok"}, {1000 * ms, "renew", 1, 0, "no"}, {1000 * ms, "renew", 2, 0, "ok"},
			{1100 * ms, "ask", 1, 0, "refuse"},
		}},
		"the same question again": {0, []step{
			{1000 * ms, "ask", 2, 1, "ok"}, {1001 * ms, "ask", 2, 1, "ok"},
		}},
		"what was answered before a restart": {5, []step{
			{1000 * ms, "ask", 4, 3, "refuse"}, {1000 * ms, "renew", 4, 0, "no"}, {1000 * ms, "ask", 5, 4, "ok"},
		}},
		"fenced ends the wait": {0, []step{
			{1000 * ms, "renew", 1, 0, "ok"}, {1001 * ms, "fenced", 1, 0, ""}, {1001 * ms, "ask", 2, 1, "ok"},
		}},
		"fenced ends the wait after a start too": {0, []step{
			{1 * ms, "fenced", 1, 0, ""}, {2 * ms, "ask", 2, 1, "ok"},
		}},
		"an older one's fenced does not": {0, []step{
			{1000 * ms, "renew", 3, 0, "ok"}, {1001 * ms, "fenced", 1, 0, ""}, {1001 * ms, "ask", 4, 3, "599ms"},
		}},
		"nor after a start": {0, []step{
			{1 * ms, "fenced", 1, 0, ""}, {1 * ms, "ask", 4, 3, "599ms"},
		}},
		"who is fenced gets no promise": {0, []step{
			{1000 * ms, "fenced", 3, 0, ""}, {1000 * ms, "renew", 3, 0, "no"}, {1000 * ms, "renew", 4, 0, "ok"},
		}},
		"a primary itself answers only when fenced": {0, []step{
			{1000 * ms, "primary", 3, 0, ""}, {90000 * ms, "ask", 4, 3, "100ms"}, {90001 * ms, "fenced", 3, 0, ""}, {90001 * ms, "ask", 4, 3, "ok"},
		}},
		"or waits like others when it could not fence": {0, []step{
			{1000 * ms, "primary", 3, 0, ""}, {2000 * ms, "deposed", 0, 0, ""}, {2001 * ms, "ask", 4, 3, "599ms"}, {2600 * ms, "ask", 4, 3, "ok"},
		}},
	} {
		t.Run(name, func(t *testing.T) {
			v := NewVoter(lan, c.promised, origin)
			for i, s := range c.steps {
				if got := s.do(v, origin); got != s.want {
					t.Errorf("step %d, %s at %v: got %q, want %q", i, s.op, s.at, got, s.want)
				}
			}
		})
	}
}

func (s step) do(v *Voter, origin time.Duration) string {
	now := origin + s.at
	switch s.op {
	case "renew":
		if v.Renew(now, s.arg, lan.Lease) {
			return "ok"
		}
		return "no"
	case "ask":
		d := v.Ask(now, s.arg, s.last)
		switch {
		case d.Refuse:
			return "refuse"
		case d.Answer:
			return "ok"
		}
		return d.Wait.String()
	case "fenced":
		v.Fenced(s.arg)
	case "primary":
		v.BecomePrimary(s.arg)
	case "deposed":
		v.Deposed(now)
	}
	return ""
}

func TestVoterRefusesLongerLease(t *testing.T) {
	v := NewVoter(lan, 0, 0)
	if v.Renew(time.Second, 1, lan.Lease+1) || !v.Renew(time.Second, 1, lan.Lease-1) {
		t.Error("it promises by another timing than its own")
	}
}

// TestNeverBoth checks that a voter never supports a new candidate while the primary's lease is still valid. It
// uses two voters and random message delays.
func TestNeverBoth(t *testing.T) {
	held, answered := 0, 0 // how often the lease was valid, and how often the voter accepted the candidate
	err := quick.Check(func(sent, delay, pause uint16) bool {
		at := time.Duration(sent) * ms
		promised := at + time.Duration(delay%1000)*ms
		h := NewHolder(1, "a", lan)
		h.SetVoters([]string{"a", "b"})
		v := NewVoter(lan, 0, 0)
		v.Renew(promised, 1, lan.Lease)
		h.Answered("a", promised)
		h.Answered("b", at)
		asked := promised + time.Duration(pause%1000)*ms
		valid, answer := h.Valid(asked), v.Ask(asked, 2, 1).Answer
		if valid {
			held++
		}
		if answer {
			answered++
		}
		return !valid || !answer
	}, &quick.Config{MaxCount: 2000, Rand: rand.New(rand.NewSource(int64(testenv.Seed(t))))})
	if err != nil {
		t.Error(err)
	}
	if held == 0 || answered == 0 {
		t.Errorf("the lease was held %d times, and the voter answered %d times", held, answered)
	}
}

func TestTimingValidate(t *testing.T) {
	if err := lan.Validate(); err != nil {
		t.Error(err)
	}
	for _, bad := range []Timing{{}, {Renewal: 100, Lease: 250, Margin: 100}, {Renewal: 1, Lease: 10, Margin: -1}} {
		if err := bad.Validate(); !errors.Is(err, ErrTiming) {
			t.Errorf("%+v: %v", bad, err)
		}
	}
}
