package engine

import (
	"maps"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lsnode/lsnode/node/api/hrana"
)

// session is the state that a client keeps between requests, such as its pragma settings. It is encoded in the
// baton, the token that the client sends back with its next request. Any node can therefore restore this state
// on any SQLite connection.
type session struct {
	counters
	settings    settings
	readOnlyTxn bool // the open transaction was started with BEGIN READONLY
	// temp is set if the client has committed temporary objects. They exist only in the stream's connection, so
	// a stream that has this flag and no connection has lost them.
	temp bool
	// tempOpen is set once the client has referred to the temp database, which PRAGMA database_list then shows.
	tempOpen bool
}

// counters holds the values of last_insert_rowid(), changes() and total_changes().
type counters struct{ rowID, changes, total int64 }

// setting describes a pragma that affects only the client's connection. The initial field is the pragma's value
// on a new connection.
type setting struct{ name, initial string }

// Settings that need special handling.
const (
	analysisLimit     = "analysis_limit"
	busyTimeout       = "busy_timeout"
	caseSensitiveLike = "case_sensitive_like"
	deferForeignKeys  = "defer_foreign_keys"
	foreignKeys       = "foreign_keys" // its value is always "0" or "1"
	legacyAlterTable  = "legacy_alter_table"
)

// settings maps the names of the settings that a client has chosen to their values. Sessions and connections
// share these maps, so they are never modified.
type settings map[string]string

func (s settings) get(known setting) string {
	if value, ok := s[known.name]; ok {
		return value
	}
	return known.initial
}

func (s settings) with(name, value string) settings {
	changed := settings{}
	maps.Copy(changed, s)
	changed[name] = value
	return changed
}

func (s settings) without(name string) settings {
	changed := maps.Clone(s)
	delete(changed, name)
	return changed
}

// busyTimeout returns how long a statement may wait for the write lock.
func (s settings) busyTimeout() time.Duration {
	if value, ok := s[busyTimeout]; ok {
		return parseBusyTimeout(value)
	}
	return defaultBusyTimeout
}

// parseBusyTimeout parses the value of PRAGMA busy_timeout, a decimal number of milliseconds. A value that is
// invalid or out of range means zero.
func parseBusyTimeout(value string) time.Duration {
	ms, err := strconv.Atoi(value)
	if err != nil || ms < 0 || ms > math.MaxInt32 {
		return 0
	}
	return time.Duration(ms) * time.Millisecond
}

// Keys under which [hrana.Baton.State] stores last_insert_rowid(), changes(), total_changes(), session.temp and
// session.tempOpen. Its other keys are pragma names.
const (
	keyRowID   = "r"
	keyChanges = "c"
	keyTotal   = "t"
	keyTemp    = "temp"
	keyOpen    = "o"
)

// baton returns a new baton, the token that the client sends back with its next request. The token encodes the
// client's pragma settings, last rowid and change counts, so that any connection can restore them.
func (s session) baton(node string, transaction bool) hrana.Baton {
	b := hrana.NewBaton(node, transaction, s.settings[foreignKeys] == "0")
	var pairs []string
	add := func(key string, n int64) {
		if n != 0 {
			pairs = append(pairs, key+"="+strconv.FormatInt(n, 10))
		}
	}
	add(keyRowID, s.rowID)
	add(keyChanges, s.changes)
	add(keyTotal, s.total)
	if s.temp {
		add(keyTemp, 1)
	}
	if s.tempOpen {
		add(keyOpen, 1)
	}
	for name, value := range s.settings {
		pairs = append(pairs, name+"="+value)
	}
	b.State, b.ReadOnly = strings.Join(pairs, ","), transaction && s.readOnlyTxn
	return b
}

// sessionOf decodes a client's pragma settings and counters from its baton, the token that it sends with each
// request. Clients can forge batons, so unknown pragmas and invalid values are ignored.
func sessionOf(b hrana.Baton) (s session) {
	for pair := range strings.SplitSeq(b.State, ",") {
		key, value, _ := strings.Cut(pair, "=")
		switch key {
		case keyRowID:
			s.rowID, _ = strconv.ParseInt(value, 10, 64)
		case keyChanges:
			s.changes = parseCount(value)
		case keyTotal:
			s.total = parseCount(value)
		case keyTemp:
			s.temp = true
		case keyOpen:
			s.tempOpen = true
		// A foreign_keys entry in the baton shows only that the client has set that pragma. Ignore the entry's
		// value and assume ON. For compatibility with older releases, OFF is stored separately in b.NoKeys,
		// which overrides this value after the loop.
		case foreignKeys:
			s.settings = s.settings.with(foreignKeys, "1")
		default:
			i := slices.IndexFunc(knownSettings, func(known setting) bool { return known.name == key })
			if i >= 0 && validSettingValue(value) {
				s.settings = s.settings.with(knownSettings[i].name, strings.Clone(value))
			}
		}
	}
	s.readOnlyTxn = b.ReadOnly
	if b.NoKeys {
		s.settings = s.settings.with(foreignKeys, "0")
	}
	return s
}

// parseCount parses a number of rows. It limits the result so that adding to it cannot overflow.
func parseCount(value string) int64 {
	n, _ := strconv.ParseUint(value, 10, 62)
	return int64(n)
}
