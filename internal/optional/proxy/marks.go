package proxy

import (
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"

	"github.com/lsnode/lsnode/walstream"
)

// The header and cookies that carry a client's database positions ([Marks]) in requests and responses.
const (
	HeaderBookmark = "Lsnode-Bookmark"
	// CookieBookmark names the cookie that records the database positions after the client's last write. A
	// follower serves the client's reads only once it has reached them.
	CookieBookmark = "Lsnode-Bookmark"
	// CookieSeen names the cookie that records the newest database positions that the client has read. The
	// proxy uses it to avoid serving the client's next read from an older replica.
	CookieSeen = "Lsnode-Seen"
)

// maxMarks is the size limit for the encoded database positions ([Marks]), because browsers reject cookies
// larger than 4 KiB.
const maxMarks = 3500

// unknownText replaces the database positions in a header or cookie if it is unknown which commits the client
// has seen. Only the primary can serve such a client, because any replica may lack some of those commits.
const unknownText = "*"

// Marks holds, for each database, the newest position that a client has seen. The zero value means that the
// client has seen nothing. A [Cluster] may use a reserved name for one position that covers all databases.
type Marks struct {
	At map[string]walstream.Position // keyed by database name
	// Unknown is set if the proxy cannot tell exactly which commits the client has seen. The client's reads
	// must then go to the primary.
	Unknown bool
}

// String encodes the database positions as "NAME=BOOKMARK&…", sorted by database name. A bookmark is a position
// in text form. The result is safe to use in a header or cookie.
//
// String returns "*" if the positions are unknown or the text would be too long.
func (m Marks) String() string {
	if m.Unknown {
		return unknownText
	}
	names := slices.AppendSeq(make([]string, 0, 8), maps.Keys(m.At))
	slices.Sort(names)
	text := make([]byte, 0, 128)
	for i, name := range names {
		if i > 0 {
			text = append(text, '&')
		}
		if text = append(append(append(text, name...), '='), m.At[name].Bookmark()...); len(text) > maxMarks {
			return unknownText
		}
	}
	return string(text)
}

// ParseMarks parses database positions as encoded by [Marks.String].
//
// It also accepts a bookmark without a database name, which is the form that the sync API returns. The
// parameter named sole then supplies the database name and must not be empty.
func ParseMarks(text, sole string) (Marks, error) {
	switch {
	case text == "":
		return Marks{}, nil
	case text == unknownText:
		return Marks{Unknown: true}, nil
	case len(text) > maxMarks:
		return Marks{}, fmt.Errorf("parse bookmarks: %d bytes exceed the limit of %d", len(text), maxMarks)
	}
	m := Marks{At: map[string]walstream.Position{}}
	for part := range strings.SplitSeq(text, "&") {
		name, bookmark, named := strings.Cut(part, "=")
		if !named {
			name, bookmark = sole, part
		}
		pos, err := walstream.ParseBookmark(bookmark)
		if err != nil {
			return Marks{}, fmt.Errorf("parse bookmarks: %w", err)
		}
		if !walstream.ValidName(name) {
			return Marks{}, fmt.Errorf("parse bookmarks %q: the database name is missing; expected NAME=BOOKMARK", text)
		}
		if have := m.At[name]; pos.Compare(have) > 0 {
			m.At[name] = pos
		}
	}
	return m, nil
}

// merge combines two records of the commits that a client has seen. For each database, it keeps the newer of
// the two positions.
func (m Marks) merge(o Marks) Marks {
	all := Marks{At: map[string]walstream.Position{}, Unknown: m.Unknown || o.Unknown}
	for _, from := range []Marks{m, o} {
		for name, pos := range from.At {
			if pos.Compare(all.At[name]) > 0 {
				all.At[name] = pos
			}
		}
	}
	return all
}

// aheadOf reports whether m has a newer position than o for any database.
func (m Marks) aheadOf(o Marks) bool {
	for name, pos := range m.At {
		if pos.Compare(o.At[name]) > 0 {
			return true
		}
	}
	return false
}

// requestMarks returns the newest position of each database that the client has seen, according to the
// request's Lsnode-Bookmark header and cookies. An invalid header is an error. An invalid cookie is ignored,
// because the client has no control over it. If a position comes without a database name, the soleDatabase
// callback supplies the name.
func requestMarks(r *http.Request, soleDatabase func() string) (Marks, error) {
	if r.Header[HeaderBookmark] == nil && r.Header["Cookie"] == nil {
		return Marks{}, nil
	}
	sole := soleDatabase()
	var all Marks
	for _, text := range r.Header.Values(HeaderBookmark) {
		m, err := ParseMarks(strings.TrimSpace(text), sole)
		if err != nil {
			return Marks{}, fmt.Errorf("header %s: %w", HeaderBookmark, err)
		}
		all = all.merge(m)
	}
	for _, name := range []string{CookieBookmark, CookieSeen} {
		for _, c := range r.CookiesNamed(name) {
			if m, err := ParseMarks(c.Value, sole); err == nil {
				all = all.merge(m)
			}
		}
	}
	return all, nil
}

// cookie returns a session cookie that carries database positions, as encoded by [Marks.String].
func cookie(name, marks string) *http.Cookie {
	return &http.Cookie{Name: name, Value: marks, Path: "/", HttpOnly: true, SameSite: http.SameSiteLaxMode}
}
