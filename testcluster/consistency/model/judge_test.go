package model

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

// row converts "ab" to the row with the values a and b.
func row(letters string) (content string) {
	for _, letter := range letters {
		content += string(letter) + " "
	}
	return content
}

// parse converts a script to operations, which are separated by ";" and start 10 ms apart. An operation is its kind,
// followed by any of +VALUE, ?OLD, =RESULT, @SESSION, an outcome, "sql", "on-writer", and "long" to overlap the rest.
// After "slow", which takes a second, the next operation starts that much later.
func parse(script string) (ops []*Op) {
	var now time.Duration
	for text := range strings.SplitSeq(script, ";") {
		words := strings.Fields(text)
		now += 10 * time.Millisecond
		o := &Op{Kind: Kind(words[0]), Outcome: OK, Call: now, Return: now + time.Millisecond}
		fields := map[byte]*string{'+': &o.Value, '?': &o.Old, '=': &o.Result, '@': &o.Session}
		for _, word := range words[1:] {
			switch {
			case fields[word[0]] != nil:
				*fields[word[0]] = row(word[1:])
			case word == "sql":
				o.SQL = true
			case word == "on-writer":
				o.OnWriter = true
			case word == "long":
				o.Return = time.Hour
			case word == "slow":
				now += time.Second
				o.Return = now
			default:
				o.Outcome = Outcome(word)
			}
		}
		ops = append(ops, o)
	}
	return ops
}

var histories = []struct {
	name          string
	reads         Promise
	script, final string
	legal         bool
}{
	{"register", Linearizable, "write +a =a; swap ?a +b =b; swap ?a +c =b; read =b", "b", true},
	{"stale read", Linearizable, "write +a =a; write +b =b; read =a", "b", false},
	{"concurrent read", Linearizable, "write +a =a; write +b =b long; read =a; read =b", "b", true},
	{"concurrent reads go back", Linearizable, "write +a =a; write +b =b long; read =b; read =a", "b", false},
	{"two swaps win", Linearizable, "write +a =a; swap ?a +b =b long; swap ?a +c =c", "c", false},
	{"last write is lost", Linearizable, "write +a =a; write +b =b", "a", false},
	{"failed swap saw a lost write", Linearizable, "write +a =a; write +b unknown; swap ?a +c =b", "a", false},
	{"unknown write never runs", Linearizable, "write +a =a; write +b unknown", "a", true},
	{"unknown write runs late", Linearizable, "write +a unknown; write +b =b; read =b", "a", true},
	{"unknown write is overwritten", Linearizable, "write +a unknown; read =a; write +b =b", "b", true},
	{"unknown write enables a swap", Linearizable, "write +a unknown; swap ?a +b =b", "b", true},
	{"unknown write runs early", Linearizable, "read =a; write +a unknown", "a", false},
	{"failed read", Linearizable, "write +a =a; read unknown", "a", true},
	{"list", Linearizable, "append +a =a; add +b; append +c lost; read =ab", "ab", true},
	{"confirmed retry is lost", Linearizable, "add +a; add +b", "a", false},
	{"writes are reordered", Linearizable, "add +a; add +b", "ba", false},
	{"write runs twice", Linearizable, "append +a unknown", "aa", false},
	{"refused write remains", Linearizable, "append +a refused", "a", false},
	{"lost write remains", Monotonic, "append +a lost", "a", false},
	{"confirmed read of a lost write", Linearizable, "append +a unknown; read =a", "", false},

	{"unconfirmed read of a lost write", Monotonic, "append +a lost; read =a; read; append +b =b; read =b", "b", true},
	{"unconfirmed read of an unknown write", Monotonic, "append +a unknown; read =a; read", "", true},
	{"another session's write is not owed", Monotonic, "add +a @x; read", "a", true},
	{"own write is missing", OwnWrites, "add +a; read", "a", false},
	{"own write is concurrent", OwnWrites, "add +a long; read", "a", true},
	{"lost write hides an own write", Monotonic, "append +a lost; add +b; read =a", "b", false},
	{"session goes back", Monotonic, "add +a @x; read =a; read", "a", false},
	{"going back is allowed", OwnWrites, "add +a @x; read =a; read", "a", true},
	{"nothing is owed", AnyPrefix, "add +a; read =a; read", "a", true},
	{"read of a refused write", AnyPrefix, "append +a refused; read =a", "", false},
	{"read of an unwritten value", AnyPrefix, "read =z", "", false},
	{"read of a future write", AnyPrefix, "read =a; add +a", "a", false},
	{"read with a gap", AnyPrefix, "add +a; add +b; read =b", "ab", false},
	{"read mixes timelines", AnyPrefix, "append +a lost; add +b; read =ab", "b", false},
	{"lost write ran twice", AnyPrefix, "append +a lost; read =aa", "", false},

	{"capture is not stalled", Monotonic, "add +a @x long; read =a sql; read sql", "a", false},
	{"read gave up on capture", Monotonic, "add +a @x long; read =a sql slow; read sql", "a", true},
	{"earlier read gave up", Monotonic, "add +a @x long; read @y sql slow; read =a sql; read sql", "a", true},
	{"failed read is no stall", Monotonic, "add +a @x long; read @y sql slow unknown; read =a sql; read sql", "a", false},
	{"stall starts later", Monotonic, "add +a @x long; read =a sql; read sql slow", "a", false},
	{"stall is over", Monotonic, "read sql slow; append +a =a; add +b @x long; read =ab sql; read =a sql", "ab", false},
	{"stall after capture", Monotonic, "add +a @x; read =a sql slow; read sql", "a", false},
	{"stall does not excuse the proxy", Monotonic, "add +a @x long; read @y sql slow; read =a; read", "a", false},
	{"former primary's unconfirmed commit", Monotonic, "add +a unknown; read =a on-writer; read", "a", true},
	{"primary's confirmed commit", Monotonic, "add +a @x long; read =a on-writer; read", "a", false},
	{"follower's unconfirmed commit", Monotonic, "add +a unknown; read =a; read", "a", false},
}

func TestModelsAcceptOnlyLegalHistories(t *testing.T) {
	for _, h := range histories {
		t.Run(h.name, func(t *testing.T) {
			ops := parse(h.script)
			v := Judge(Row{Ops: ops, Final: row(h.final), Reads: h.reads, Stalls: Stalls(ops)}, time.Minute)
			if legal := len(v.Violations) == 0; legal != h.legal || v.Undecided > 0 {
				t.Errorf("%q ending in %q: got %v, want legal = %v", h.script, h.final, v, h.legal)
			}
		})
	}
}

func TestOnlyAFormerPrimaryMayOmitACommitFromItsBookmark(t *testing.T) {
	ops := parse("add +a unknown; read =a on-writer; read")
	read := ops[1]
	read.Server = "n1"
	for name, c := range map[string]struct {
		term  Term
		legal bool
	}{
		"healthy primary":         {Term{"n1", 0, time.Hour}, false},
		"deposed during the read": {Term{"n1", 0, read.Call}, true},
		"promoted again later":    {Term{"n1", read.Return, time.Hour}, true},
		"another host is primary": {Term{"n2", 0, time.Hour}, true},
	} {
		v := Judge(Row{Ops: ops, Final: row("a"), Reads: Monotonic, Terms: []Term{c.term}}, time.Minute)
		if legal := len(v.Violations) == 0; legal != c.legal {
			t.Errorf("%s: legal = %t, want %t", name, legal, c.legal)
		}
	}
}

func TestViolationNamesTheOperation(t *testing.T) {
	ops := parse("add +a; add +b; add +c; add +d refused")
	v := Judge(Row{Ops: ops, Final: row("ac")}, time.Minute)
	if len(v.Violations) != 1 || v.Violations[0].Op != ops[1] || v.Judged != 3 {
		t.Errorf("got %v, want 3 judged operations and a violation at %v", v, ops[1])
	}
}

func TestTimeoutLeavesOperationsUnjudged(t *testing.T) {
	var ops []*Op
	for i := range 60 { // rejecting the final value takes 2^60 steps
		value := fmt.Sprint(i, " ")
		ops = append(ops, &Op{Kind: Write, Value: value, Result: value, Outcome: OK, Return: time.Second})
	}
	if v := Judge(Row{Ops: ops, Final: row("z")}, time.Millisecond); v.Undecided != 1 || v.Judged != 0 {
		t.Errorf("got %v, want one undecided history and no judged operation", v)
	}
}

func TestVerdictNeedsEvidence(t *testing.T) {
	for _, c := range []struct {
		verdict Verdict
		passes  bool
	}{
		{Verdict{Judged: 1, Histories: 100, Undecided: 1}, true},
		{Verdict{Judged: 1, Histories: 99, Undecided: 1}, false},
		{Verdict{Histories: 100}, false},
		{Verdict{Judged: 1, Histories: 100, Violations: []Violation{{Op: &Op{}}}}, false},
	} {
		var total Verdict
		total.Add(c.verdict)
		if err := total.Err(); (err == nil) != c.passes {
			t.Errorf("%v: got %v, want passes = %v", c.verdict, err, c.passes)
		}
	}
}
