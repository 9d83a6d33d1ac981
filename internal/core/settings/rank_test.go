package settings

import (
	"os"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// yieldingNames returns the hosts that yield if all their reports are current.
func yieldingNames(members []Member, clusterArchives bool) string {
	for i := range members {
		members[i].Current = members[i].Report != nil
	}
	return strings.Join(yielding(members, clusterArchives), "")
}

func TestHostDoesNotYieldWhileAnotherLacksItsFlag(t *testing.T) {
	for flag, flags := range map[string]config.Config{
		"exec": {Exec: "serve"}, "proxy": {Proxies: proxies(":80")},
		"exec-primary": {ExecPrimary: "jobs"}, "on-promote": {Hooks: config.Hooks{OnPromote: "restart"}},
	} {
		for pattern, want := range map[string]string{"+++": "abc", "---": "abc", "++-": "c", "-+-": "ac", "++n": "ab", "++?": "ab", "++o": "abc"} {
			if got := yieldingNames(hosts(pattern, flags), true); got != want {
				t.Errorf("--%s on %s: yielding() = %q, want %q", flag, pattern, got, want)
			}
		}
	}
}

func TestHostYieldsOnlyToWorkingApplications(t *testing.T) {
	for name, c := range map[string]struct {
		a, b Report
		want string
	}{
		"no archive":        {},
		"a cannot archive":  {a: Report{CannotArchive: true}, want: "a"},
		"b cannot serve":    {a: Report{CannotArchive: true}, b: Report{ApplicationDown: true}},
		"neither can serve": {Report{CannotArchive: true, ApplicationDown: true}, Report{ApplicationDown: true}, "a"},
	} {
		members := []Member{{ID: "a", Promotable: true, Report: &c.a}, {ID: "b", Promotable: true, Report: &c.b}}
		if got := yieldingNames(members, false); got != c.want {
			t.Errorf("%s: yielding() = %q, want %q", name, got, c.want)
		}
	}
}

func TestFailedWriteTestNeverRanksAHostBehindOneThatServesLess(t *testing.T) {
	unable := Report{CannotArchive: true}
	for name, c := range map[string]struct {
		reports []*Report
		want    string
	}{
		"all can archive":           {[]*Report{{}, {NoExec: true}}, ""},
		"b serves as much":          {[]*Report{&unable, {}}, "a"},
		"b has not reported":        {[]*Report{&unable, nil}, "a"},
		"b has no application":      {[]*Report{&unable, {NoExec: true}}, "ab"},
		"b's application is down":   {[]*Report{&unable, {ApplicationDown: true}}, "ab"},
		"c has neither defect":      {[]*Report{&unable, {NoExec: true}, {}}, "ab"},
		"a also has no application": {[]*Report{{CannotArchive: true, NoExec: true}, {}}, "a"},
	} {
		var successors []Member
		for i, r := range c.reports {
			successors = append(successors, Member{ID: string(rune('a' + i)), Report: r, Current: r != nil})
		}
		if got := strings.Join(avoided(successors, nil), ""); got != c.want {
			t.Errorf("%s: avoided() = %q, want %q", name, got, c.want)
		}
	}
}

func TestOnlyAHostWithAllDestinationsDisprovesAnOutage(t *testing.T) {
	const cloud, office, other = "s3://b/app", "s3://b/app?endpoint=http://office", "s3://c/app"
	with := func(urls ...string) *Report { return new(Of(config.Config{Archive: urls[0], ArchiveAlso: urls[1:]})) }
	failed := with(cloud, office)
	failed.CannotArchive, failed.MaybeOutage = true, true
	for name, c := range map[string]struct {
		third *Report
		want  string
	}{
		"the same":               {with(cloud, office), "b"},
		"more, in another order": {with(other, office, cloud), "b"},
		"fewer":                  {with(cloud), ""},
		"as many, but others":    {with(cloud, other), ""},
	} {
		var members []Member
		for i, r := range []*Report{with(cloud, office), failed, c.third} {
			members = append(members, Member{ID: string(rune('a' + i)), Promotable: true, Current: true, Report: r})
		}
		elections, handovers := AvoidedInElections(members, "a", true), AvoidedInHandovers(members, "a", nil)
		if strings.Join(elections, "") != c.want || strings.Join(handovers, "") != c.want {
			t.Errorf("%s: elections avoid %q and handovers %q, want %q", name, elections, handovers, c.want)
		}
	}
}

func TestOnlyAKnownReleaseCountsAsDifferent(t *testing.T) {
	dir := t.TempDir()
	testenv.Must(t, os.Mkdir(dir+"/v2", 0o700))
	testenv.Must(t, os.Symlink("v2", dir+"/current"))
	host := func(id, dir string, current bool) Member {
		return Member{ID: id, Promotable: true, Current: current, Report: new(Of(config.Config{Exec: "serve", ExecDir: dir}))}
	}
	members := []Member{host("primary", "/opt/v2", true), host("link", dir+"/current", true), host("missed", "/opt/v1", true),
		host("outdated report", "/opt/v1", false), host("no directory", "", true), {ID: "no report", Promotable: true}}
	for primary, want := range map[string]string{"primary": "missed", "missed": "primary,link", "no directory": "", "removed": ""} {
		if got := strings.Join(WithOtherRelease(members, primary), ","); got != want {
			t.Errorf("on %q, WithOtherRelease() = %q, want %q", primary, got, want)
		}
	}
}
