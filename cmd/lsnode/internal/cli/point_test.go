package cli

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/testcluster/testenv"
)

func TestParseTXID(t *testing.T) {
	t.Parallel()
	for in, want := range map[string]uint64{"0000000000000123": 0x123, "123": 123, "1": 1, "ffffffffffffffff": 1<<64 - 1} {
		if got, err := parseTXID(in); err != nil || uint64(got) != want {
			t.Errorf("%q: %d, %v; want %d", in, uint64(got), err, want)
		}
	}
	for _, in := range []string{"", "0", "0000000000000000", "-1", "12x", "0x12", "18446744073709551616", "1e3"} {
		if got, err := parseTXID(in); err == nil {
			t.Errorf("%q: %s", in, got)
		}
	}
}

func TestParseTime(t *testing.T) {
	t.Parallel()
	now := time.Date(2026, 5, 6, 7, 8, 9, 0, time.UTC)
	for in, echo := range map[string]string{
		"2026-05-04T07:08:09Z": "",
		"2d":                   `--timestamp "2d" means ` + now.AddDate(0, 0, -2).Local().Format(time.DateTime),
	} {
		var messages strings.Builder
		got, err := (&app{err: &messages}).parseTime("--timestamp", in, now)
		if err != nil || !got.Equal(now.AddDate(0, 0, -2)) || !strings.HasPrefix(messages.String(), echo) || echo == "" && messages.Len() > 0 {
			t.Errorf("%q: %s, %v; printed %q, want %q", in, got, err, messages.String(), echo)
		}
	}
}

// A --timestamp without a UTC offset is interpreted in the time zone named by TZ. An unknown zone is then an
// error, whereas Go would silently fall back to UTC.
func TestTimeZones(t *testing.T) {
	testenv.Extended(t, "is slow")
	t.Parallel()
	url, _ := buildArchive(t)
	for _, tt := range []struct{ zone, at, says string }{
		{"Asia/Tokyo", "2026-01-02 12:04:09", "after transaction 3"}, // 03:04:09 in UTC
		{"Nowhere/Nothing", "2026-01-02 12:04:09", "time zone TZ=Nowhere/Nothing is not known"},
		{"JST-9", "2026-01-02 12:04:09", "time zone TZ=JST-9 is not known"},
		{"Nowhere/Nothing", "2026-01-02T03:04:09Z", "after transaction 3"},
		{"UTC", "2026-01-02 03:04:09", "after transaction 3"},
		{"", "2026-01-02 03:04:09", "after transaction 3"},
	} {
		cmd := exec.Command(os.Args[0], "restore", url+"/app", "-o", t.TempDir()+"/out.db", "--timestamp", tt.at)
		cmd.Env = append(os.Environ(), asProgram+"=1", "TZ="+tt.zone)
		if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), tt.says) {
			t.Errorf("TZ=%s, %s: %s, want %q", tt.zone, tt.at, out, tt.says)
		}
	}
}

// The binary embeds the time zone database, so that zones work on systems without one, such as lsnode's
// container image.
func TestTimeZonesAreBuiltIn(t *testing.T) {
	t.Parallel()
	const hide = `for d in /usr/share/zoneinfo /usr/share/lib/zoneinfo /usr/lib/locale/TZ /etc/zoneinfo; do
		[ ! -d $d ] || mount -t tmpfs none $d || exit; done; exec "$@"`
	if err := exec.Command("unshare", "-rm", "sh", "-c", hide, "sh", "true").Run(); err != nil {
		testenv.Missing(t, testenv.UserNS, "needs user namespaces: %v", err)
	}
	url, _ := buildArchive(t)
	cmd := exec.Command("unshare", "-rm", "sh", "-c", hide, "sh", os.Args[0], "restore", url+"/app", "-o", t.TempDir()+"/out.db", "--timestamp", "2026-01-02 12:04:09")
	cmd.Env = append(os.Environ(), asProgram+"=1", "TZ=Asia/Tokyo", "GOROOT=/none")
	if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "after transaction 3") {
		t.Errorf("%v: %s", err, out)
	}
}
