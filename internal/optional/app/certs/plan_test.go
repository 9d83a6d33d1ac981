package certs

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/cluster/state"
)

const (
	day           = 24 * time.Hour
	testDirectory = "https://127.0.0.1:1/dir"
)

var issued = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

// certificate returns a certificate for 90 days. Names are separated by spaces.
func certificate(names string, at time.Time) state.Certificate {
	return state.Certificate{Names: strings.Fields(names), NotBefore: at, Obtained: at, NotAfter: at.Add(90 * day),
		Directory: testDirectory, Account: "ours"}
}

// record returns a record with the given names, and a certificate for the certified ones, if any.
func record(names, certified string, edits ...func(*state.HTTPS)) state.HTTPS {
	h := state.HTTPS{Revision: 1, Names: strings.Fields(names), Directory: testDirectory, Account: state.Account{Thumbprint: "ours"},
		TokenID: firstToken}
	if certified != "" {
		h.Certificates = []state.Certificate{certificate(certified, issued)}
	}
	for _, edit := range edits {
		edit(&h)
	}
	return h
}

func rejecting(names ...string) func(*state.HTTPS) {
	return func(h *state.HTTPS) {
		for _, name := range names {
			h.Rejected = append(h.Rejected, state.Rejection{Name: name, Reason: "CAA forbids it"})
		}
	}
}

func waitingUntil(age time.Duration) func(*state.HTTPS) {
	return func(h *state.HTTPS) { h.Orders.Attempts, h.Orders.Next = 1, issued.Add(age) }
}

func recovered(h *state.HTTPS) { h.Account = state.Account{Thumbprint: "new"} }

func rotated(h *state.HTTPS) {
	*h = withToken(*h, h.TokenID+", rotated")
	h.Account.Thumbprint = h.TokenID
}

// renewedFor adds a newer certificate for some names, 60 days after the first.
func renewedFor(names string) func(*state.HTTPS) {
	return func(h *state.HTTPS) { *h = withCertificate(*h, certificate(names, issued.Add(60*day))) }
}

// blaming returns a failure for which the authority blames the given names.
func blaming(names ...string) *failure {
	var h state.HTTPS
	rejecting(names...)(&h)
	return &failure{rejected: h.Rejected}
}

// checksOf returns the results for a record, given the names that lead to the cluster.
func checksOf(h state.HTTPS, leading string, now time.Time) map[string]error {
	checks := map[string]error{}
	for _, name := range toCheck(h, now) {
		if checks[name] = nil; !slices.Contains(strings.Fields(leading), name) {
			checks[name] = errors.New("no such host")
		}
	}
	return checks
}

func TestNextOrder(t *testing.T) {
	restIsDue := func(h *state.HTTPS) { h.Orders.RestIsDue = true }
	otherAuthority := func(h *state.HTTPS) { *h = withFlags(*h, Flags{Directory: "other"}); h.Account.Thumbprint = "new" }
	for name, c := range map[string]struct {
		record       state.HTTPS
		leading      string
		age, advised time.Duration
		want         string
	}{
		"no name leads here":             {record: record("a b", "")},
		"only the names that lead here":  {record: record("a b", ""), leading: "b", want: "b"},
		"a further name leads here":      {record: record("a b", "b"), leading: "a", want: "a b"},
		"a further name does not":        {record: record("a b", "b")},
		"a dropped name":                 {record: record("a", "a b"), want: "a"},
		"a mistyped name replaces all":   {record: record("typo", "a"), leading: "a", age: 70 * day},
		"before two thirds":              {record: record("a", "a"), age: 60*day - time.Second},
		"a renewal skips the check":      {record: record("a b", "a b"), age: 60 * day, want: "a b"},
		"advice to renew early":          {record: record("a", "a"), age: 9 * day, advised: 9 * day, want: "a, replacing"},
		"before the advised time":        {record: record("a", "a"), age: 8 * day, advised: 9 * day},
		"advice to renew late":           {record: record("a", "a"), age: 60 * day, advised: 89 * day, want: "a, replacing"},
		"renewals keep a distance":       {record: record("a", "a"), age: 47 * time.Hour, advised: time.Second},
		"a second attempt names no cert": {record: record("a", "a", waitingUntil(0)), age: 9 * day, advised: day, want: "a"},
		"the backoff runs":               {record: record("a", "", waitingUntil(time.Second)), leading: "a"},
		"the backoff has ended":          {record: record("a", "", waitingUntil(0)), leading: "a", want: "a"},
		"the longest backoff":            {record: record("a", "", waitingUntil(maxWait)), leading: "a"},
		"a wait from a wrong clock":      {record: record("a", "", waitingUntil(400*day)), leading: "a", want: "a"},
		"the rest after a rejection": {record: record("a b", "a b", rejecting("b"), waitingUntil(61*day), restIsDue),
			leading: "b", age: 60 * day, want: "a"},
		"a rejected name fails the check":        {record: record("a b", "a", rejecting("b"))},
		"a rejected name passes the check":       {record: record("a b", "b", rejecting("a")), leading: "a", want: "a b"},
		"a rejected name waits":                  {record: record("a b", "a", rejecting("b"), waitingUntil(time.Second), restIsDue), leading: "b"},
		"rejected names share a retry":           {record: record("a b c", "a", rejecting("c", "b")), leading: "b c", want: "a b c"},
		"a retry skips the check":                {record: record("a", "a", rejecting("a")), age: 60 * day, want: "a"},
		"so does a name of an older certificate": {record: record("a b", "a b", renewedFor("a"), rejecting("b")), age: 89 * day, want: "a b"},
		"until that has expired":                 {record: record("a b", "a b", renewedFor("a"), rejecting("b")), age: 90 * day},
		"a rotation skips the check":             {record: record("a b", "a b", rotated), advised: time.Second, want: "a b"},
		"so do two rotations":                    {record: record("a", "a", rotated, rotated), want: "a"},
		"a recovery after a rotation":            {record: record("a", "a", rotated, recovered), age: 60 * day},
		"a rotated copy orders nothing":          {record: record("a", "a", recovered, rotated), age: 60 * day},
		"a rotation after a recovery":            {record: record("a", "a", recovered, rotated), leading: "a", want: "a"},
		"a recovery orders nothing":              {record: record("a", "a", recovered), leading: "a"},
		"a recovered copy does not renew":        {record: record("a", "a", recovered), age: 60 * day},
		"a recovered cluster renews":             {record: record("a", "a", recovered), leading: "a", age: 60 * day, advised: day, want: "a"},
		"another authority":                      {record: record("a", "a", otherAuthority), want: "a"},
	} {
		s := situation{record: c.record, now: issued.Add(c.age), checks: checksOf(c.record, c.leading, issued.Add(c.age))}
		if c.advised != 0 {
			s.advised = issued.Add(c.advised)
		}
		o := s.nextOrder()
		got := strings.Join(o.names, " ")
		if o.replaces {
			got += ", replacing"
		}
		if got != c.want {
			t.Errorf("%s: orders %q, want %q", name, got, c.want)
		}
	}
}

// Each case lets a primary decide every 30 s for three hours, starting when the certificate for a, b and c is due.
func TestOrdersOverTime(t *testing.T) {
	reject := func(bad ...string) func([]string) *failure {
		return func(names []string) *failure {
			if failed := slices.DeleteFunc(slices.Clone(bad), func(name string) bool { return !slices.Contains(names, name) }); len(failed) > 0 {
				return blaming(failed...)
			}
			return nil
		}
	}
	// inTurn rejects the given names in the first orders, and those of the last entry in all later ones.
	inTurn := func(bad ...string) func([]string) *failure {
		return func(names []string) *failure {
			respond := reject(strings.Fields(bad[0])...)
			if len(bad) > 1 {
				bad = bad[1:]
			}
			return respond(names)
		}
	}
	for name, c := range map[string]struct {
		respond func(names []string) *failure // nil: the primary crashes in every order
		want    string                        // the minute and the names of each order
	}{
		"success":    {respond: reject(), want: "0:abc"},
		"crashes":    {want: "0:abc 1:abc 3:abc 7:abc 15:abc 31:abc 63:abc 127:abc"},
		"rate limit": {respond: func([]string) *failure { return &failure{retryAfter: 100 * time.Minute} }, want: "0:abc 100:abc"},
		"a rate limit for one name": {want: "0:abc 100:ac",
			respond: func([]string) *failure {
				return &failure{rejected: blaming("b").rejected, retryAfter: 100 * time.Minute}
			}},
		"a dead name":                 {respond: reject("b"), want: "0:abc 0.5:ac 1:abc 2:abc 4:abc 8:abc 16:abc 32:abc 64:abc 128:abc"},
		"a brief outage of all names": {respond: inTurn("a b c", ""), want: "0:abc 1:abc"},
		"a dead name blocks no other": {respond: inTurn("a b", "a b", "a b", "a"),
			want: "0:abc 0.5:c 1:abc 2:abc 4:bc 4.5:abc 5.5:abc 7.5:abc 11.5:abc 19.5:abc 35.5:abc 67.5:abc 131.5:abc"},
	} {
		h, start := record("a b c", "a b c"), issued.Add(60*day)
		var orders []string
		for elapsed := time.Duration(0); elapsed < 3*time.Hour; elapsed += 30 * time.Second {
			now := start.Add(elapsed)
			names := situation{record: h, now: now, checks: checksOf(h, "", now)}.nextOrder().names
			if len(names) == 0 {
				continue
			}
			orders = append(orders, fmt.Sprint(elapsed.Minutes(), ":", strings.Join(names, "")))
			if h = withAttempt(h, now); c.respond == nil {
				continue
			}
			if f := c.respond(names); f != nil {
				h = withFailure(h, names, *f, now)
			} else {
				h = withCertificate(h, certificate(strings.Join(names, " "), now))
			}
		}
		if got := strings.Join(orders, " "); got != c.want {
			t.Errorf("%s: orders %s, want %s", name, got, c.want)
		}
	}
}

func TestBackoffEndsAtADayOrAThirtiethOfTheLifetime(t *testing.T) {
	for lifetime, want := range map[time.Duration]time.Duration{
		90 * day: day, 64 * day: day, 45 * day: day, 6 * day: 288 * time.Minute, 0: time.Second,
	} {
		h := record("a", "a")
		h.Certificates[0].NotAfter, h.Orders.Attempts = issued.Add(lifetime), 100
		attempt := withAttempt(h, issued)
		for _, got := range []state.HTTPS{attempt, withFailure(attempt, h.Names, failure{}, issued)} {
			if wait := got.Orders.Next.Sub(issued); wait != want {
				t.Errorf("with a lifetime of %v, the wait is %v, want %v", lifetime, wait, want)
			}
		}
	}
}

func TestOldCertificateServesItsNameUntilItExpires(t *testing.T) {
	h := withCertificate(record("a b", "a b"), certificate("a", issued.Add(60*day)))
	for _, c := range []struct {
		name string
		age  time.Duration
		want int
	}{{"a", 60 * day, 0}, {"b", 89 * day, 1}, {"b", 90 * day, -1}, {"a", 900 * day, 0}, {"c", 60 * day, -1}} {
		if got := serving(h, c.name, issued.Add(c.age)); got != c.want {
			t.Errorf("after %v, %s has certificate %d, want %d", c.age, c.name, got, c.want)
		}
	}
	dropped, off := h, h
	dropped.Names, off.Names, off.Certificates = []string{"a"}, nil, nil
	for name, c := range map[string]struct {
		got  state.HTTPS
		want int
	}{
		"still needed": {withCertificate(h, certificate("a", issued.Add(70*day))), 2},
		"expired":      {withCertificate(h, certificate("a", issued.Add(120*day))), 1},
		"superseded":   {withCertificate(h, certificate("a b", issued.Add(70*day))), 1},
		"name dropped": {withCertificate(dropped, certificate("a", issued.Add(70*day))), 1},
		"turned off":   {withCertificate(off, certificate("a", issued.Add(70*day))), 0},
	} {
		if len(c.got.Certificates) != c.want {
			t.Errorf("%s: %d certificates, want %d", name, len(c.got.Certificates), c.want)
		}
	}
}

func TestFindings(t *testing.T) {
	failed := func(h *state.HTTPS) { h.Orders.Error = "too many certificates" }
	for name, c := range map[string]struct {
		record    state.HTTPS
		leading   string
		age       time.Duration
		authority error
		want      []string // parts of the only finding
	}{
		"valid":           {record: record("a", "a"), age: 67 * day},
		"about to order":  {record: record("a", ""), leading: "a", want: []string{"a has no certificate", "Transient:true"}},
		"no DNS record":   {record: record("a b", "a"), want: []string{"b has no certificate", "no such host", "/etc/hosts", "Transient:false"}},
		"no authority":    {record: record("a", ""), leading: "a", authority: errors.New("refused"), want: []string{"refused", "SSL_CERT_FILE"}},
		"rejected":        {record: record("a", "", rejecting("a")), leading: "a", want: []string{"CAA forbids it", "AAAA"}},
		"failing renewal": {record: record("a", "a", failed), age: 67 * day, want: []string{"too many", "Notice:true"}},
		"a quarter left":  {record: record("a", "a", failed), age: 68 * day, want: []string{"too many", "expires at", "Notice:false Transient:false"}},
		"an exposed key":  {record: record("a", "a", rotated, failed), want: []string{"before the token rotation", "too many", "Notice:true"}},
		"expired":         {record: record("a", "a", failed), age: 91 * day, want: []string{"expired at", "Notice:false"}},
	} {
		now := issued.Add(c.age)
		all := findings(c.record, observations{checks: checksOf(c.record, c.leading, now), authorityErr: c.authority}, now)
		got := fmt.Sprintf("%+v", all)
		if len(all) != min(len(c.want), 1) || slices.ContainsFunc(c.want, func(part string) bool { return !strings.Contains(got, part) }) {
			t.Errorf("%s: findings %s, want one with %q", name, got, c.want)
		}
	}
}
