package sink

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/internal/optional/cdc/cdctest"
	"github.com/lsnode/lsnode/internal/optional/cdc/changelog"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// newSetup creates a database with the test tables and runs script on it. It returns the database, a node,
// a webhook application, and the sink specification for that application.
func newSetup(t *testing.T, script string) (*cdctest.Source, member, *shop, string) {
	w := cdctest.New(t)
	w.Commit(cdctest.Tables+";"+script, false)
	m := (&cluster{offsets: map[Pair]string{}}).newMember(t, w)
	testenv.Eventually(t, "the change log", func() bool { return m.feed.State().At == w.At() })
	shop := newShop(t, accept)
	return w, m, shop, "shop=" + shop.url + "#secret=" + secret
}

var shopApp = Pair{"shop", "app"}

// TestMissingOffset checks that a webhook is sent all rows again whenever lsnode loses the record of its
// progress. The test deletes that record twice. The rows must have new message IDs each time, or the webhook
// would drop them as duplicates.
func TestMissingOffset(t *testing.T) {
	w, m, shop, receiver := newSetup(t, "INSERT INTO orders VALUES(1,'old',2)")
	m.startAtEnd = map[Pair]bool{shopApp: true}
	_, end := send(t, m, receiver)
	testenv.Eventually(t, "an offset", func() bool { return m.Offset(shopApp) != "" })
	end()
	if shop.count() != 0 {
		t.Fatalf("a new receiver got %d requests", shop.count())
	}
	for round := 1; round <= 2; round++ {
		clear(m.offsets) // Delete the saved offsets, as unregistering the database does.
		_, end = send(t, m, receiver)
		testenv.Eventually(t, "all rows", func() bool { return shop.received(" complete ") == round && shop.matches(w) })
		end()
	}
}

// TestMessageIDs checks that two subscriptions get different message IDs for the same change. Otherwise a
// webhook that serves both would drop one message as a duplicate.
//
// Older lsnode versions gave both the same ID. After an upgrade, that old format must remain in use for:
//   - changes that may already have been sent
//   - a database with only one subscription
func TestMessageIDs(t *testing.T) {
	for name, c := range map[string]struct {
		receivers []string
		epoch     uint64 // The sender's epoch. The change under test is always in epoch 1.
		upgraded  bool
		// Whether to expect old-style message IDs, which are identical for all receivers.
		plain bool
	}{
		"new receivers":         {[]string{"a", "b"}, 1, false, false},
		"pending at an upgrade": {[]string{"a", "b"}, 2, true, true},
		"after an upgrade":      {[]string{"a", "b"}, 1, true, false},
		"sole receiver":         {[]string{"a"}, 1, true, true},
	} {
		t.Run(name, func(t *testing.T) {
			w, m, shop, receiver := newSetup(t, "")
			m.epoch, m.startAtEnd = c.epoch, map[Pair]bool{}
			var specs []string
			for _, name := range c.receivers {
				specs = append(specs, name+strings.TrimPrefix(receiver, "shop"))
				if m.startAtEnd[Pair{name, "app"}] = true; c.upgraded {
					m.offsets[Pair{name, "app"}] = w.At().Bookmark()
				}
			}
			s, end := send(t, m, specs...)
			testenv.Eventually(t, "offsets", func() bool {
				return !slices.ContainsFunc(s.Status("app"), func(is Status) bool { return is.Offset == "" })
			})
			w.Commit("CREATE TABLE more(x)", false)
			testenv.Eventually(t, "the transaction", func() bool { return shop.count() == 2*len(specs) })
			end()
			want := 2 * len(specs)
			if c.plain {
				want = 2
			}
			if len(shop.applied) != want || c.plain && shop.applied["app/"+w.At().Bookmark()+"/transaction"] == nil {
				t.Errorf("IDs: %q", slices.Sorted(maps.Keys(shop.applied)))
			}
		})
	}
}

func TestOffsetEncoding(t *testing.T) {
	filter := selection{tables: []string{"a/complete;b"}}.String()
	for text, want := range map[string]offset{
		"":                                   {},
		"start":                              {id: changelog.Start},
		"id/2":                               {id: "id", begins: 2},
		"id/0/complete":                      {id: "id", complete: true},
		"id/0/tag;0;":                        {id: "id", tag: "tag"},
		"id/1/tag;7;" + filter + "/complete": {"id", 1, true, "tag", 7, filter, changelog.Copy{}, ""},
		"id/0/tag;0;x=a&known=.Ab-_c&held=b%2C%2F,a,true": {id: "id", tag: "tag", selection: "x=a", known: ".Ab-_c",
			held: changelog.Copy{Table: "b,/", Source: "a", Renamed: true}},
	} {
		if got := parseOffset(text); got != want || want.String() != text {
			t.Errorf("%q: parsed as %+v, encoded as %q", text, got, want)
		}
	}
}
