//go:build linux && cgo

package setup

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/internal/sys/ownedfile"
	"github.com/lsnode/lsnode/node"
	"github.com/lsnode/lsnode/node/api"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

const testCluster = "bbbbbbbbbbbbbbbbbbbbbbbbbb"

// expectText checks that a text or an error has each part, and lacks each part that starts with "!".
func expectText(t *testing.T, got any, parts ...string) {
	t.Helper()
	for _, part := range parts {
		part, absent := strings.CutPrefix(part, "!")
		if strings.Contains(fmt.Sprint(got), part) == absent {
			t.Errorf("%q is present: %t, want %t, in:\n%v", part, absent, !absent, got)
		}
	}
}

// newMember returns a stopped member of testCluster.
func newMember(t *testing.T, config string) *testHost {
	h := newTestHost(t)
	h.write(ConfigFile, config, 0o644)
	h.write(serviceUser, "User="+h.user, 0o644)
	h.write(DataDir+"/identity.json", `{"version": 1, "node": "aaaaaaaaaaaaaaaaaaaaaaaaaa", "cluster": "`+testCluster+`"}`, 0o600)
	h.write(DataDir+"/"+api.TokenFile, node.NewToken(), 0o600)
	return h
}

func (h *testHost) sitePath() string { return h.root + "/site.json" }

func (h *testHost) export() *siteFile {
	h.t.Helper()
	testenv.Must(h.t, h.open().ExportTo(h.t.Context(), h.sitePath()))
	site, _, err := readExport(h.sitePath())
	testenv.Must(h.t, err)
	return site
}

// inherit returns the view of a recovery from the source's site file, and describes that file without checking the archive.
func (h *testHost) inherit(source *testHost, r Request) view {
	h.t.Helper()
	source.export()
	r.Inherit = source.sitePath()
	if !flags(r.Settings).has("archive") {
		r.Settings = append(r.Settings, set("archive", "file:///a")...)
	}
	s := h.open()
	in, err := s.gather(r)
	testenv.Must(h.t, err)
	v, err := s.resolve(in)
	testenv.Must(h.t, err)
	_, err = v.checkSite(h.t.Context())
	testenv.Must(h.t, err)
	return v
}

func TestStoppedMemberExportsItsInheritedArchiveAndRegisteredDatabases(t *testing.T) {
	h := newMember(t, "db: [app=/srv/app.db]\ndb-dir: /srv/tenants\narchive: 'off'\n")
	h.write(DataDir+"/archive-settings.json", `{"version": 1, "nodes": {"x": {"urls": ["file:///a"], "recipients": ["age1x"]}}}`, 0o600)
	h.write(DataDir+"/databases.json", `{"version": 1, "registered": {"queue": "/srv/q.db", "gone": "/srv/gone.db"}, "unregistered": ["gone"],
		"paths": {"app": "/srv/moved.db", "acme": "/srv/tenants/acme.db", "far": "`+h.root+DataDir+`/db/far.db"}}`, 0o600)
	h.write("/site.json", "earlier", 0o644)
	h.write(serviceBeforeExec, "", 0o600)
	site := h.export()
	h.expectFile("/site.json", 0o600, h.read(DataDir+"/"+api.TokenFile))
	expectText(t, site.Archive, "[file:///a] [age1x] <nil>")
	expectText(t, site.Settings.Config, "app=/srv/app.db", "queue=/srv/q.db", "!gone", "!moved", "!acme", "!far", "!off")
	expectText(t, &h.output, "whether the archive votes is unknown", "node does not respond", "data directory: far;", "secret", "not for staging",
		"/srv/tenants (--db-dir)", "has not seen the application's command work")
	if json.Unmarshal([]byte(h.read("/site.json")), new(sharedSettings)) == nil {
		t.Error("the decoder of older versions accepts the file")
	}
}

func TestExportOmitsKeysAndTheirVariables(t *testing.T) {
	config, environment := "log-bytes: 2GB\n", "KEPT=1\n"
	for _, key := range strings.Fields("name advertise listen peers priority archive-retention archive-detail skip-database or-join archive") {
		config += key + ": own:1\n"
		environment += testCLI.EnvName(key) + "=own:2\n"
	}
	h := newMember(t, config)
	h.write(EnvironmentFile, environment, 0o600)
	site := h.export()
	expectText(t, site.Settings, "2GB", "KEPT=1", "!own:")
	expectText(t, site.Archive.URLs, "[own:2]")
	expectText(t, &h.output, "--listen own:2")
}

func TestExportListsFilesToCopy(t *testing.T) {
	h := newMember(t, "archive: sftp://store/a?key=/k/ssh\nchanges-to: ['a=https://h/#secret=/k/hook', 'b=https://h/#secret=whsec_x']\n")
	h.write(EnvironmentFile, "LSNODE_ARCHIVE_IDENTITY=/k/age,/k/old\nAWS_CA_BUNDLE="+h.root+ConfigFile, 0o600)
	h.write(serviceDropIns+"/override.conf", "[Unit]\nAfter=vpn.service", 0o644)
	h.export()
	expectText(t, &h.output, "/k/ssh (--archive)", "/k/hook (--changes-to)", "/k/age (--archive-identity)", "/k/old", ConfigFile,
		"override.conf", "!user.conf", "!whsec")
}

func TestExportDuringADeployHasThePreviousCommand(t *testing.T) {
	h := newMember(t, "exec: v2\n")
	h.write(EnvironmentFile, "RELEASE=v2\n", 0o600)
	h.write(servicePrevious, "exec: v1\n", 0o600)
	h.write(servicePreviousEnv, "RELEASE=v1\n", 0o600)
	expectText(t, h.export().Settings, "exec: v1", "RELEASE=v1", "!v2")
}

func TestRefusedExportKeepsTheEarlierFile(t *testing.T) {
	for _, role := range []string{"witness", "nonvoter", "ephemeral", "no-promote"} {
		h := newMember(t, role+": true\n")
		h.write("/site.json", "earlier", 0o600)
		expectText(t, h.open().ExportTo(t.Context(), h.sitePath()), "never becomes primary")
		h.expectFile("/site.json", 0o600, "earlier")
	}
	h := newTestHost(t)
	expectText(t, h.open().ExportTo(t.Context(), h.sitePath()), "has not joined")
	testenv.Must(t, os.Symlink(h.root+ConfigFile, h.sitePath()))
	expectText(t, h.open().ExportTo(t.Context(), h.sitePath()), "not a regular file")
}

func TestInheritRejectsUnusableFiles(t *testing.T) {
	h := newTestHost(t)
	for text, want := range map[string]string{
		"": "is empty", "{}": "damaged", "null": "damaged", `{"config": hunter2`: "damaged", `{"config": {}}`: "damaged",
		`{"format": 1, "config": {}, "cluster": "c", "token": "hunter2"}`: "damaged", `{"format": 2}`: "newer",
	} {
		h.write("/site.json", text, 0o600)
		expectText(t, h.open().Configure(t.Context(), Request{Inherit: h.sitePath()}), want, "!hunter2")
	}
	h.write("/site.json", "", 0o600)
	expectText(t, h.configure(Request{User: h.user, Inherit: h.sitePath(), Settings: set("bootstrap-expect", "3")}), "configured", "!warning", "!--await")
}

func TestSiteFileSurvivesAWindowsEditor(t *testing.T) {
	h := newMember(t, "exec: serve\n")
	h.export()
	h.write("/site.json", "\uFEFF"+strings.ReplaceAll(h.read("/site.json"), "\n", "\r\n"), 0o600)
	_, _, err := readExport(h.sitePath())
	testenv.Must(t, err)
}

func TestSiteFileInALegacyEncodingIsRejected(t *testing.T) {
	h := newMember(t, "exec: serve\n")
	h.write(EnvironmentFile, "PASSWORD=grün-4711\n", 0o600)
	h.export()
	h.write("/site.json", strings.ReplaceAll(h.read("/site.json"), "ü", "\xfc"), 0o600)
	err := newTestHost(t).open().Configure(t.Context(), Request{Inherit: h.sitePath()})
	expectText(t, err, h.sitePath()+" is not UTF-8", "!4711")
}

func TestSiteFileIsIntroducedBeforeARefusal(t *testing.T) {
	source := newMember(t, "db: [app=/srv/app.db]\narchive: file:///a\narchive-recipient: age1x\narchive-identity: /no/key\nexec: serve hunter22\n")
	source.write(EnvironmentFile, "PASSWORD=hunter22\n", 0o600)
	date := source.export().Exported.Format("2006-01-02")
	h := newTestHost(t)
	for flags, want := range map[string]string{
		"":                           "only if all hosts are lost, pass --archive file:///a",
		"archive off":                "needs --peers or --archive",
		"peers p bootstrap-expect 3": "recover one host",
		"peers p witness true":       "lsnode setup --witness --peers p --token-file",
		"peers p nonvoter true":      "lsnode setup --nonvoter --user " + h.user + " --db app=/srv/app.db --peers p --token-file",
		"archive file:///a":          "/no/key does not exist on this host; copy it there for user " + h.user + ", or name another file with --archive-identity",
	} {
		expectText(t, h.open().Configure(t.Context(), Request{Inherit: source.sitePath(), Settings: set(strings.Fields(flags)...)}), want)
		expectText(t, &h.output, date, "command: serve", "!hunter22")
		if strings.HasPrefix(flags, "peers") {
			expectText(t, &h.output, "!archive:", "!recipients:")
		} else {
			expectText(t, &h.output, "archive: file:///a", "recipients: age1x")
		}
		expectText(t, h.read(ConfigFile)+h.read(systemctlLog), "!exec", "!enable")
	}
}

func TestKeyThatOnlyRootCanReadIsRefused(t *testing.T) {
	if os.Getuid() != 0 {
		testenv.Missing(t, testenv.Root, "runs a check as another user")
	}
	h := newTestHost(t)
	h.write("/key", "", 0o600)
	source := newMember(t, "archive-identity: /no/key\n")
	source.export()
	r := Request{Inherit: source.sitePath(), User: "nobody", Settings: set("archive", "file:///a", "archive-identity", h.root+"/key")}
	expectText(t, h.open().Configure(t.Context(), r), "user nobody cannot read", "--archive-identity", "!/no/key")
}

func TestInheritWarnsOfDifferencesFromTheSource(t *testing.T) {
	source := newMember(t, "advertise: 203.0.113.7:7400\narchive: [file:///a/, file:///b]\nexec: serve -b 203.0.113.7:80\non-promote: echo 203.0.113.70\n")
	source.write(EnvironmentFile, "BIND=203.0.113.7\n", 0o600)
	source.write(serviceDropIns+"/missing.conf", "Nice=1", 0o644)
	source.write(serviceDropIns+"/copied.conf", "Nice=1", 0o644)
	h := newTestHost(t)
	h.write(serviceDropIns+"/copied.conf", "Nice=1", 0o644)
	h.inherit(source, Request{})
	expectText(t, &h.output, "omits file:///b", "!omits file:///a", "missing.conf", "!copied.conf", "setting exec has 203.0.113.7",
		"variable BIND", "!on-promote", "whether the archive votes", "!%!")
}

func TestRerunReplacesSettingsAndFlagsWin(t *testing.T) {
	source := newMember(t, "db: [app=/srv/app.db, queue=/srv/q.db]\narchive: file:///a\narchive-recipient: age1old\narchive-votes: true\n")
	source.write(EnvironmentFile, "LSNODE_EXEC=old\nA=file\nB=file\n", 0o600)
	h := newTestHost(t)
	h.configure(Request{User: h.user, Settings: set("peers", "p", "replace", "true", "archive-retention", "1h"), Environment: []string{"STALE=1"}})
	v := h.inherit(source, Request{Environment: []string{"B=flag"},
		Settings: set("exec", "new", "db", "app=/new/app.db", "archive-recipient", "age1new", "archive-votes", "false")})
	expectText(t, v.settings.text, "name: n1", h.root+DataDir, "!peers", "!replace:", "!retention")
	expectText(t, v.settings.environment, "A=file", "B=flag", "!STALE", "!LSNODE_EXEC")
	changed, err := v.changedSettings(t.Context())
	testenv.Must(t, err)
	expectText(t, changed, "[queue=/srv/q.db app=/new/app.db]", "age1new", "!age1old", "!archive-votes [true]")
}

func TestRecoveryRestoresTheVoteWhereTheStoreCanVote(t *testing.T) {
	source, h := newMember(t, "archive: file:///a\narchive-votes: true\n"), newTestHost(t)
	for url, want := range map[string]bool{"file:///a": true, "sftp://store/a": false} {
		if v := h.inherit(source, Request{Settings: set("archive", url)}); v.settings.enabled("archive-votes") != want {
			t.Errorf("%s votes: %t, want %t", url, !want, want)
		}
	}
}

func TestExportKeepsAnUnsetProxySyncApartFromItsValues(t *testing.T) {
	for line, want := range map[string]string{"": "", "proxy-sync: true\n": "true", "proxy-sync: false\n": "false"} {
		source := newMember(t, "archive: file:///a\nproxy: [\":8080=127.0.0.1:3000\"]\n"+line)
		if got := newTestHost(t).inherit(source, Request{}).settings.value("proxy-sync"); got != want {
			t.Errorf("a host that inherits %q has proxy-sync %q, want %q", line, got, want)
		}
	}
}

func TestAdoptionCreatesOneNewToken(t *testing.T) {
	source, h := newMember(t, "timing: lan\n"), newTestHost(t)
	adopt := Request{User: h.user, Settings: slices.Clip(set("adopt-archive", "true"))}
	first := h.inherit(source, adopt)
	if first.token == first.site.Token {
		t.Error("an adoption uses the file's token")
	}
	h.configure(Request{User: h.user, Token: first.token, Settings: adopt.Settings})
	if second := h.inherit(source, adopt); second.token != first.token {
		t.Error("a repeated adoption replaces the token that may have claimed the archive")
	}
}

func TestMemberIgnoresItsOwnFileAndRefusesOthers(t *testing.T) {
	source, h := newMember(t, "exec: old\n"), newMember(t, "timing: lan\n")
	source.export()
	r := Request{Inherit: source.sitePath(), Settings: set("log-bytes", "2GB")}
	expectText(t, h.configure(r), "ignoring")
	expectText(t, h.read(ConfigFile), "2GB", "!exec")
	source.write("/site.json", strings.ReplaceAll(source.read("/site.json"), testCluster, "other"), 0o600)
	expectText(t, h.open().Configure(t.Context(), r), "describes cluster other")
}

func TestJoinRefusesAnotherClusterWithTheSameToken(t *testing.T) {
	site := &siteFile{Cluster: "ours"}
	expectText(t, site.checkPeers(nil, map[string]string{"a": "ours", "b": "theirs"}, nil), "peer b belongs to cluster theirs")
	testenv.Must(t, site.checkPeers(nil, map[string]string{"a": "ours"}, []string{"b"}))
}

func TestSignsOfLifeBlockEvenAnAdoption(t *testing.T) {
	at := []string{"h:7400"}
	for want, survey := range map[string]archiving.Survey{
		"--peers h:7400":        {Members: at, TokenFits: true},
		"start its other hosts": {Members: at, TokenFits: true, NoPrimary: true},
		"stop lsnode there":     {Strangers: at},
		"open the firewall":     {Uploading: true},
		"<nil>":                 {Strangers: at, TokenFits: true}, // another cluster has the address now
	} {
		survey.Cluster = testCluster
		for _, adopt := range []bool{false, true} {
			expectText(t, checkLost("file:///a", survey, adopt), want, "!--adopt-archive")
		}
	}
}

// A deploy often changes only the directory, so the command alone does not reveal an outdated file.
func TestSiteFileIsIntroducedWithItsReleaseDirectory(t *testing.T) {
	source, h := newMember(t, "exec: serve\nexec-dir: /opt/app/v1\n"), newTestHost(t)
	h.inherit(source, Request{})
	expectText(t, &h.output, "directory: /opt/app/v1")
	h.inherit(source, Request{Settings: set("exec-dir", "/opt/app/v2")})
	expectText(t, &h.output, "directory: /opt/app/v2")
}

// The files belong to the clusters that testcluster/testdata/released/save.sh has saved.
func TestSiteFilesOfReleasesOpen(t *testing.T) {
	for _, release := range []string{"aea6dfb5", "e7aee1f8", "8869f7c3"} {
		t.Run(release, func(t *testing.T) { openSavedSiteFile(t, release) })
	}
}

func openSavedSiteFile(t *testing.T, release string) {
	saved, err := exec.Command("tar", "-xzOf", "../../../../testcluster/testdata/released/"+release+".tar.gz", "./site.json").Output()
	testenv.Must(t, err)
	h := newTestHost(t)
	h.write("/site.json", string(saved), 0o600)
	s := h.open()
	in, err := s.gather(Request{User: h.user, Inherit: h.sitePath(), Settings: set("archive", "file:///srv/archive")})
	testenv.Must(t, err)
	v, err := s.resolve(in)
	testenv.Must(t, err)
	for key, want := range map[string]string{"db": "app=/srv/n1/app.db", "timing": "wan", "changes": "app", "archive-votes": "true"} {
		if got := v.settings.value(key); got != want {
			t.Errorf("%s = %q, want %q", key, got, want)
		}
	}
	if want := "DATABASE_PASSWORD=a b#c"; !slices.Contains(v.settings.variables, want) {
		t.Errorf("the variables %q lack %q", v.settings.variables, want)
	}
}

func TestRedirectedExportStartsNoCluster(t *testing.T) {
	h := newTestHost(t)
	h.write("/site.json", `{"config": "exec: app"}`, 0o600)
	expectText(t, h.open().Configure(t.Context(), Request{User: h.user, Inherit: h.sitePath(), Await: true}), "separate cluster", "-o FILE")
}

func TestSetupRejectsALinkedToken(t *testing.T) {
	if os.Geteuid() != 0 {
		testenv.Missing(t, testenv.Root, "only root is restricted")
	}
	h := newMember(t, "")
	token, private := h.root+DataDir+"/"+api.TokenFile, h.root+"/private"
	testenv.Must(t, errors.Join(os.Rename(token, private), os.Symlink(private, token), os.Chown(h.root+DataDir, 65534, -1)))
	if _, err := Open(h.root, h.cli); !errors.Is(err, ownedfile.ErrForeign) {
		t.Errorf("Open() = %v, want %v", err, ownedfile.ErrForeign)
	}
}
