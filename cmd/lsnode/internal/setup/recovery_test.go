//go:build linux && cgo

package setup

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/archive/store/open"
	"github.com/lsnode/lsnode/internal/core/archiving"
	"github.com/lsnode/lsnode/testcluster/sqlarchive"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// writeArchive returns the URL of an archive that has a backup, but no record of its owner.
func writeArchive(t *testing.T) string {
	url := "file://" + t.TempDir()
	st, err := open.Open(t.Context(), url, open.Options{})
	testenv.Must(t, err)
	builder, err := sqlarchive.New(t.Context(), st, t.TempDir()+"/app.db", "CREATE TABLE t(v)")
	testenv.Must(t, err)
	testenv.Must(t, builder.Close())
	return url
}

// Without the owner's record, setup can check neither the token nor that the cluster is lost.
func TestRecoveryWithoutTheOwnersRecordNeedsAnAdoption(t *testing.T) {
	source, h, url := newMember(t, "timing: lan\n"), newTestHost(t), writeArchive(t)
	source.export()
	err := h.open().Configure(t.Context(), Request{Inherit: source.sitePath(), Settings: set("archive", url)})
	expectText(t, err, "has no "+layout.ClusterKey, "pass --adopt-archive")
	expectText(t, h.read(ConfigFile)+h.read(systemctlLog), "!archive", "!enable")

	out := h.configure(Request{Inherit: source.sitePath(), Settings: set("archive", url, "adopt-archive", "true")})
	expectText(t, out, "restoring the backups in "+url, "last archived commit of app")
}

func TestRecoveryNeedsAPathForEachRestoredDatabase(t *testing.T) {
	url := writeArchive(t) // has the database app
	for name, c := range map[string]struct {
		file, flag, value string
		refused           bool
	}{
		"outdated file":    {file: "db: [other=DIR/other.db]", refused: true},
		"placed by a flag": {file: "db: [other=DIR/other.db]", flag: "db", value: "app=DIR/app.db"},
		"skipped":          {file: "db: [other=DIR/other.db]", flag: "skip-database", value: "app"},
		"current file":     {file: "db: [app=DIR/app.db]"},
		"with --db-dir":    {file: "db: [other=DIR/other.db]\ndb-dir: DIR"},
		"without any --db": {file: "timing: lan"},
	} {
		t.Run(name, func(t *testing.T) {
			dir := testenv.PublicDir(t)
			source, h := newMember(t, strings.ReplaceAll(c.file, "DIR", dir)+"\n"), newTestHost(t)
			source.export()
			given := set("archive", url, "adopt-archive", "true")
			if c.flag != "" {
				given = append(given, listSetting(c.flag, []string{strings.ReplaceAll(c.value, "DIR", dir)}))
			}
			err := h.open().Configure(t.Context(), Request{Inherit: source.sitePath(), Settings: given})
			if !c.refused {
				testenv.Must(t, err)
				return
			}
			expectText(t, err, "--db app=PATH", "--skip-database app")
			expectText(t, h.read(ConfigFile)+h.read(systemctlLog), "!archive", "!enable")
		})
	}
}

// writeArchiveWith is like writeArchive, but gives the database's manifest the object metadata meta.
func writeArchiveWith(t *testing.T, meta store.Meta) string {
	url := writeArchive(t)
	st, err := open.Open(t.Context(), url, open.Options{})
	testenv.Must(t, err)
	key := layout.EpochFolder(sqlarchive.Name, 1, true).Manifest()
	text, err := os.ReadFile(strings.TrimPrefix(url, "file://") + "/" + key)
	testenv.Must(t, err)
	manifest, err := st.Stat(t.Context(), key)
	testenv.Must(t, err)
	_, err = st.Replace(t.Context(), key, manifest.Version, text, meta)
	testenv.Must(t, err)
	return url
}

var outsideDBDir = store.Meta{"lsnode-in-db-dir": "false", "lsnode-path-crc32": "00000000"}

func TestRecoveryIntoDBDirNeedsAPathForADatabaseFromElsewhere(t *testing.T) {
	for name, c := range map[string]struct {
		meta        store.Meta
		flag, value string
		refused     bool
	}{
		"outside":          {meta: outsideDBDir, refused: true},
		"placed by a flag": {meta: outsideDBDir, flag: "db", value: "app=DIR/app.db"},
		"skipped":          {meta: outsideDBDir, flag: "skip-database", value: "app"},
		"tenant":           {meta: store.Meta{"lsnode-in-db-dir": "true"}},
		"no record":        {},
	} {
		t.Run(name, func(t *testing.T) {
			dir := testenv.PublicDir(t)
			source, h := newMember(t, "db-dir: "+dir+"\n"), newTestHost(t)
			source.export()
			given := set("archive", writeArchiveWith(t, c.meta), "adopt-archive", "true")
			if c.flag != "" {
				given = append(given, listSetting(c.flag, []string{strings.ReplaceAll(c.value, "DIR", dir)}))
			}
			err := h.open().Configure(t.Context(), Request{Inherit: source.sitePath(), Settings: given})
			if !c.refused {
				testenv.Must(t, err)
				expectText(t, &h.output, "!have no --db")
				return
			}
			expectText(t, err, "outside --db-dir", "--db app=PATH", "--skip-database app")
			expectText(t, h.read(ConfigFile)+h.read(systemctlLog), "!archive", "!enable")
		})
	}
}

func TestRecoveryWithoutASiteFileWarnsOfADatabaseFromElsewhere(t *testing.T) {
	h := newTestHost(t)
	given := set("archive", writeArchiveWith(t, outsideDBDir), "adopt-archive", "true", "db-dir", testenv.PublicDir(t))
	expectText(t, h.configure(Request{User: h.user, Settings: given}), "lay outside --db-dir", ": app;", "--db NAME=PATH")
}

// A rehearsal's archive is a copy, but the file names production's archive, and the copy lists production's hosts.
func TestAdviceThatLeadsToProductionNamesThePageOnRehearsals(t *testing.T) {
	const page = `"Rehearse a recovery" in docs/reference/recovery.md`
	source, h := newMember(t, "archive: file:///production\n"), newTestHost(t)
	h.inherit(source, Request{Settings: set("archive", "file:///copy")})
	expectText(t, &h.output, "omits file:///production", page)
	expectText(t, h.open().Configure(t.Context(), Request{Inherit: source.sitePath()}), "--archive file:///production", page)
	at := []string{"production:7400"}
	for _, survey := range []archiving.Survey{{Members: at}, {Members: at, NoPrimary: true}, {Strangers: at}, {Uploading: true}} {
		expectText(t, checkLost("file:///copy", survey, false), page)
	}
}

func TestOnlyAFailedRecoveryDisablesTheService(t *testing.T) {
	backups, exiting := writeArchive(t), exitingError{error: errors.New("the node keeps exiting")}
	for name, c := range map[string]struct {
		config          string
		failure         error
		member, disable bool
	}{
		"failed recovery": {config: "archive: " + backups, failure: exiting, disable: true},
		"failed adoption": {config: "adopt-archive: true\narchive: " + backups, failure: exiting, disable: true},
		"slow recovery":   {config: "archive: " + backups, failure: errors.New("the node is not ready")},
		"new cluster":     {config: "archive: file://" + t.TempDir(), failure: exiting},
		"or-join":         {config: "or-join: true\narchive: " + backups, failure: exiting},
		"join":            {config: "peers: [n2:7400]\narchive: " + backups, failure: exiting},
		"member":          {config: "archive: " + backups, failure: exiting, member: true},
	} {
		t.Run(name, func(t *testing.T) {
			h := newMember(t, "")
			h.write(ConfigFile, c.config+"\ndata-dir: "+h.root+DataDir+"\n", 0o644)
			if !c.member {
				testenv.Must(t, os.RemoveAll(h.root+DataDir))
			}
			cfg, _, err := h.cli.Check(h.root+ConfigFile, nil)
			testenv.Must(t, err)
			err = h.open().endFailedRecovery(t.Context(), cfg, c.failure)
			if cfg.Adopt {
				expectText(t, err, "may already have taken the archive", "!take the archive later")
			} else {
				expectText(t, err, "!--adopt-archive")
			}
			if !errors.Is(err, c.failure) {
				t.Errorf("the error %v lacks the wait's error", err)
			}
			disabled, explained := strings.Contains(h.read(systemctlLog), "disable"), strings.Contains(err.Error(), "Repeating the setup")
			if disabled != c.disable || explained != c.disable {
				t.Errorf("disabled = %t and explained = %t, want %t", disabled, explained, c.disable)
			}
		})
	}
}
