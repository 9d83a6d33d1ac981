package retention

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/layout"
	"github.com/lsnode/lsnode/archive/policy"
	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/core/settings"
)

const day = 24 * time.Hour

// members parses one word per member: a retention in days, "-" for none, or "?" for no report. The prefix "r"
// marks a read replica.
func members(text string) (all []settings.Member) {
	for i, word := range strings.Fields(text) {
		m := settings.Member{ID: strconv.Itoa(i + 1), Name: fmt.Sprint("n", i+1)}
		if word, m.Replica = strings.CutPrefix(word, "r"); word != "?" {
			days, _ := strconv.Atoi(word)
			m.Report, m.Current = &settings.Report{Archives: !m.Replica, Retention: time.Duration(days) * day}, true
		}
		m.Promotable = !m.Replica
		all = append(all, m)
	}
	return all
}

// Each history is a sequence of members' settings, with the days that are then on record. "held" means that
// nothing expires, and "old" that the epochs before a recovery do not.
func TestDecide(t *testing.T) {
	for name, history := range map[string][]string{
		"no setting adopts the record":      {"365 = 365", "365 - = 365", "- - = 365", "- = 365"},
		"longest setting applies":           {"7 = 7", "7 365 = 365", "7 90 = 90", "7 - = 90", "7 = 7"},
		"a member that is down still asks":  {"7 365 = 365", "7 ? = 365", "7 = 7"},
		"a voter that is down may object":   {"365 - = 365", "7 ? = 365", "400 ? = 400", "7 7 = 7"},
		"a replica that is down does not":   {"365 r- = 365", "7 r? = 7", "7 r90 = 90", "7 r? = 90"},
		"a new member must report":          {"30 = 30", "7 ? = 30 held", "90 ? = 90 held", "7 7 = 7"},
		"first record waits for everybody":  {"7 ? = 0 held", "7 365 = 365"},
		"first record without settings":     {"- - = 30"},
		"first record of agreeing nodes":    {"7 7 r- = 7"},
		"an upgrade keeps the default":      {"7 - = 30", "7 - = 30", "7 ? = 30", "7 7 = 7"},
		"also if the setting changes":       {"7 - = 30", "8 - = 30"},
		"a replica only lengthens":          {"- = 30", "- r1 = 30", "- r90 = 90", "- r1 = 90", "7 r1 = 7"},
		"recovered, and a replica asks":     {"- r1 = 30 old"},
		"recovered, until it is set":        {"- = 30 old", "- - = 30 old", "90 ? = 90 old", "90 - = 90 old", "90 90 = 90", "- - = 90"},
		"recovered with an explicit period": {"7 = 7"},
		"recovered, and a member is new":    {"7 ? = 0 held old", "7 7 = 7"},
		"recovered, and none can lead":      {"r- = 30 old"},
		"the default applies only at first": {"7 = 7", "- = 7"},
	} {
		var r Record
		if strings.HasPrefix(name, "recovered") {
			r.Hold = 1_000_001
		}
		for _, step := range history {
			asks, want, _ := strings.Cut(step, " = ")
			d := Decide(r, members(asks), Periods{})
			r = d.Record
			got := strconv.Itoa(int(r.Periods.Retention() / day))
			if d.Unknown != nil {
				got += " held"
			}
			if r.Hold != 0 {
				got += " old"
			}
			if again := Decide(r, members(asks), r.Periods).Record; got != want || !again.Equal(r) {
				t.Errorf("%s: %s, got %s; decided again: %+v", name, step, got, again)
			}
		}
	}
}

func TestDecisionNamesMembersWithoutSetting(t *testing.T) {
	r := Decide(Record{}, members("- - -"), Periods{}).Record
	if got := Decide(r, members("7 - ? r-"), Periods{}).Unset; !slices.Equal(got, []string{"n2", "n3"}) {
		t.Errorf("named %v", got)
	}
}

func TestEachDetailLevelGetsItsLongestPeriod(t *testing.T) {
	ask := func(id string, detail ...time.Duration) settings.Member {
		return settings.Member{ID: id, Current: true, Report: &settings.Report{Archives: true, Detail: detail}}
	}
	r := Decide(Record{}, []settings.Member{ask("1", 2*day, 3*day, 4*day), ask("2", day, 9*day)}, Periods{}).Record
	r = Decide(r, []settings.Member{ask("3")}, Periods{}).Record
	if got := r.Periods.Apply(policy.Policy{}.WithDefaults()).Detail; !slices.Equal(got, []time.Duration{2 * day, 9 * day}) {
		t.Errorf("detail %v", got)
	}
	if err := r.Periods.Apply(policy.Policy{Compaction: []time.Duration{time.Hour}}.WithDefaults()).Validate(); err != nil {
		t.Errorf("on a primary with fewer levels: %v", err)
	}
}

func TestNewDestinationInheritsTheRetention(t *testing.T) {
	other := Decide(Record{}, members("365"), Periods{}).Periods
	early := Decide(Record{}, members("-"), Periods{}).Record // decided before the other destination responded
	for _, r := range []Record{{}, early} {
		if got := Decide(r, members("-"), other).Periods; got != other {
			t.Errorf("from %+v: %v", r, got)
		}
	}
}

func TestRecordIsReadBackOrRejected(t *testing.T) {
	st := store.NewMemory(nil)
	want := Decide(Record{}, members("7 -"), Periods{}).Record
	want.Hold, want.Members["3"] = 5, PeriodsOf(0, []time.Duration{})
	if _, err := Write(t.Context(), st, want, ""); err != nil {
		t.Fatal(err)
	}
	if got, _, err := Read(t.Context(), st); err != nil || !got.Equal(want) {
		t.Fatalf("read %+v, %v; want %+v", got, err, want)
	}
	body, _, err := st.Get(t.Context(), layout.RetentionKey, 0, -1)
	if err != nil {
		t.Fatal(err)
	}
	defer body.Close()
	text, _ := io.ReadAll(body)
	for damaged, wantErr := range map[string]error{
		"": ErrUnreadable, "{}": ErrUnreadable, strings.Replace(string(text), "720h", "020h", 1): ErrUnreadable,
		`{"version":2,"crc32c":"x"}`: layout.ErrVersion,
	} {
		st.Corrupt(layout.RetentionKey, []byte(damaged))
		if _, _, err := Read(t.Context(), st); !errors.Is(err, wantErr) {
			t.Errorf("%q: %v", damaged, err)
		}
	}
}

// A record that differs is written, and one that shortens restarts the grace period.
func TestChangesOfARecordAreDetected(t *testing.T) {
	was := Record{Periods: Periods{9 * day, day}, Hold: 5}
	for name, c := range map[string]struct {
		change   func(*Record)
		shortens bool
	}{
		"longer retention":  {func(r *Record) { r.Periods[0]++ }, false},
		"shorter retention": {func(r *Record) { r.Periods[0]-- }, true},
		"shorter detail":    {func(r *Record) { r.Periods[1]-- }, true},
		"hold lifted":       {func(r *Record) { r.Hold = 0 }, true},
		"since":             {func(r *Record) { r.Since = time.Unix(1, 0) }, false},
		"new member":        {func(r *Record) { r.Members = map[string]Periods{"1": {}} }, false},
	} {
		r := was
		if c.change(&r); r.Equal(was) || r.Shortens(was) != c.shortens {
			t.Errorf("%s: equal: %t, shortens: %t", name, r.Equal(was), r.Shortens(was))
		}
	}
}

// An unreadable record is replaced, so an outage must not look like one.
func TestReadTellsAnUnreadableRecordFromAnOutage(t *testing.T) {
	st, outage := store.NewMemory(nil), errors.New("the store is down")
	for fault, want := range map[error]error{
		store.ErrNotFound: nil, store.ErrSealed: ErrUnreadable, store.ErrDamaged: ErrUnreadable, outage: outage,
	} {
		st.Inject(store.Fault{Err: fault})
		if _, _, err := Read(t.Context(), st); !errors.Is(err, want) {
			t.Errorf("%v: got %v, want %v", fault, err, want)
		}
	}
}

func TestInvalidRecordWithAValidChecksumIsRejected(t *testing.T) {
	for record, want := range map[string]error{
		`{"periods":{"retention":"1h","detail":[]}}`:            nil,
		`{"periods":{"retention":"1h","detail":[]},"hold":"x"}`: ErrUnreadable,
		`{"periods":{"detail":[]}}`:                             ErrUnreadable,
	} {
		text := fmt.Appendf(nil, `{"version":1,"record":%s,"crc32c":%d}`, record, checksum([]byte(record)))
		if _, err := decode(text); !errors.Is(err, want) {
			t.Errorf("%s: got %v, want %v", record, err, want)
		}
	}
}

func TestWriteDoesNotReplaceARecordThatItHasNotRead(t *testing.T) {
	st := store.NewMemory(nil)
	for i, asks := range []string{"365", "7"} {
		if _, err := Write(t.Context(), st, Decide(Record{}, members(asks), Periods{}).Record, ""); (err == nil) != (i == 0) {
			t.Errorf("write %d: got %v", i+1, err)
		}
	}
}

func TestZeroDetailPeriodIsUnlimited(t *testing.T) {
	if got := PeriodsOf(day, []time.Duration{0})[1]; got != unlimited {
		t.Errorf("got %v", got)
	}
}
