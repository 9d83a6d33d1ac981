package archivevoter

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/cluster/state"
	"github.com/lsnode/lsnode/testcluster/testenv"
	"github.com/lsnode/lsnode/walstream"
)

// The archive voter's state includes the primary's lease and each database's recent commits. TestLargeRecord
// checks that the state is split into pieces when it outgrows one object. A mere lease renewal must reuse the
// pieces. The pieces must be deleted once the state is small again.
func TestLargeRecord(t *testing.T) {
	testenv.Extended(t, "writes a large record")
	forEachStore(t, func(t *testing.T, st store.Store) {
		p := newPair(t, st)
		beside := func() (keys string) {
			for o, err := range st.List(t.Context(), Folder(voterID), "", false) {
				if err != nil {
					t.Fatal(err)
				}
				if !IsContent(voterID, o.Key) {
					t.Errorf("%s is not taken for the record's content", o.Key)
				}
				keys += o.Key + " "
			}
			return keys
		}
		databases := 4000
		random := make([]byte, 500)
		rand.Read(random)
		held := func(Held) Held {
			all := Held{}
			for i := range databases {
				all[fmt.Sprint("db", i)] = Tail{
					Parts: []Part{{To: state.Position{Epoch: 5, TXID: walstream.TXID(uint64(i) + 1)}, Data: append(fmt.Append(nil, i), random...)}},
					Open:  bytes.Repeat([]byte{byte(i)}, 300),
				}
			}
			return all
		}
		p.a.Claim(&Claimant{Epoch: 5, Renewed: func(_, _ time.Duration) {}, Held: held})
		p.lead(p.a, 1, 1, 1, 1)
		first := beside()
		p.lead(p.a, 1, 1, 1, 1)
		if first == "" || beside() != first {
			t.Errorf("with nothing new but the lease %q became %q", first, beside())
		}
		p.fenced = 5
		p.vote(p.b, 2, 3, 1, Write)
		if got, ok := p.b.Held(2); !ok || !reflect.DeepEqual(got, held(nil)) {
			t.Errorf("the other host reads %d databases", len(got))
		}
		tails, err := Tails(t.Context(), storeAdapter{st}, Key(voterID))
		if err != nil || len(tails) != databases || len(tails["db7"]) != 300 {
			t.Errorf("who restores reads %d databases, %v", len(tails), err)
		}
		text, _, err := storeAdapter{st}.Read(t.Context(), Key(voterID))
		// A record that is split across several objects must have format version 2, so that older binaries
		// reject it instead of misreading it.
		if err != nil || !strings.HasPrefix(string(text), `{"version":2,`) {
			t.Errorf("%.40s, %v", text, err)
		}

		databases = 10
		p.b.Claim(&Claimant{Epoch: 6, Renewed: func(_, _ time.Duration) {}, Held: held})
		p.lead(p.b, 2, 1, 1, 1, 2)
		text, _, err = storeAdapter{st}.Read(t.Context(), Key(voterID))
		if got := beside(); err != nil || got != "" || !strings.HasPrefix(string(text), `{"version":1,`) {
			t.Errorf("once it is small again: %q, %.40s, %v", got, text, err)
		}
	})
}

// A large Record is stored in several pieces. Reading the Record must fail if one piece is corrupt.
func TestOtherContent(t *testing.T) {
	m := store.NewMemory(nil)
	p := newPair(t, m)
	large := make([]byte, maxRecord)
	rand.Read(large)
	p.a.Claim(&Claimant{Epoch: 5, Renewed: func(_, _ time.Duration) {}, Held: func(Held) Held { return Held{"app": {Parts: []Part{{Data: large}}}} }})
	p.lead(p.a, 1, 1, 1, 1)
	for _, key := range m.Keys() {
		if IsContent(voterID, key) {
			m.Corrupt(key, []byte("{}"))
			break
		}
	}
	if _, err := p.voter("b").Read(t.Context()); !errors.Is(err, ErrRecord) {
		t.Errorf("it is read: %v", err)
	}
}
