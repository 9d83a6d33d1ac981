package settings

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/node/config"
)

// hosts returns a member a, b, c... for each character: + has the flags, - lacks them, ? has not reported, n runs with
// --no-promote, and r has the flags but cannot become primary.
func hosts(pattern string, flags config.Config) (all []Member) {
	for i, kind := range pattern {
		c := flags
		if kind == '-' || kind == 'n' {
			c = config.Config{}
		}
		c.NoPromote = kind == 'n' || kind == 'r'
		name := string(rune('a' + i))
		m := Member{ID: name, Name: name, Promotable: !c.NoPromote, Report: new(Of(c))}
		if kind == '?' {
			m.Report = nil
		}
		all = append(all, m)
	}
	return all
}

// describe lists each host with the second since which it lacks a flag. "!" marks a takeover.
func describe(g gaps) string {
	var all []string
	for _, m := range g.missing {
		text := fmt.Sprint(m.Node, m.Since.Unix())
		if m.TookOver {
			text += "!"
		}
		all = append(all, text)
	}
	return strings.Join(all, " ")
}

// Each step, one per second, is the primary's name followed by a pattern for [hosts].
func TestMissingFlagsAcrossTerms(t *testing.T) {
	for name, c := range map[string]struct{ steps, want string }{
		"all have it":            {"a+++", ""},
		"none has it":            {"a---", ""},
		"added host":             {"a++ a++? a++- a++-", "c2"},
		"most lack it":           {"a+--", "b0 c0"},
		"cannot become primary":  {"a++n", ""},
		"only on a replica":      {"a--r", ""},
		"clock spans terms":      {"a++- b?+? b++-", "c0"},
		"takeover":               {"a++- c??-", "c0!"},
		"takeover lasts":         {"a++- c??- c++-", "c0!"},
		"second takeover":        {"a+-- c+-- b+--", "b0! c0"},
		"switched back":          {"a++- c++- a++-", "c0"},
		"repaired":               {"a++- c++- a+++", ""},
		"added, primary first":   {"a--- b?-- b+-- c+?- c++-", "c2"},
		"removed, primary first": {"a+++ a-++ a--+", "a1 b2"},
		"removed, primary last":  {"a+-- b?-- b---", ""},
	} {
		t.Run(name, func(t *testing.T) {
			for flag, flags := range map[string]config.Config{
				"proxy": {Proxies: proxies(":80")}, "exec-primary": {ExecPrimary: "jobs"}, "on-promote": {Hooks: config.Hooks{OnPromote: "restart"}},
			} {
				if got := strings.Join(PrimaryFlags(flags), " "); got != flag {
					t.Errorf("PrimaryFlags() = %q, want %q", got, flag)
				}
				var g gaps
				for i, step := range strings.Fields(c.steps) {
					g = g.update(hosts(step[1:], flags), step[:1], time.Unix(int64(i), 0))
				}
				if got := describe(g); got != c.want {
					t.Errorf("--%s is missing on %q, want %q", flag, got, c.want)
				}
			}
		})
	}
}
