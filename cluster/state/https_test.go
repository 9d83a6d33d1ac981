package state

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"reflect"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/cluster/feature"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

func httpsRecord(revision uint64) HTTPS {
	return HTTPS{Revision: revision, Names: []string{"a.test"}, Account: Account{Key: PrivateKey("planted"), Thumbprint: "t"},
		Certificates: []Certificate{{Names: []string{"a.test"}, Key: PrivateKey("planted")}}}
}

func TestHTTPSRecordTakesOnlyTheNextRevision(t *testing.T) {
	s := New()
	if snapshot, err := s.Encode(); err != nil || bytes.Contains(snapshot, []byte("https")) || s.FeatureLevel() != feature.Base {
		t.Fatalf("a state without the record has level %d and the snapshot %s, %v", s.FeatureLevel(), snapshot, err)
	}
	for _, c := range []struct {
		revision uint64
		want     error
	}{{0, ErrInvalid}, {2, ErrInvalid}, {1, nil}, {1, ErrInvalid}, {2, nil}} {
		entry, err := Command{SetHTTPS: new(httpsRecord(c.revision))}.Encode()
		testenv.Must(t, err)
		if s, _, err = Apply(s, entry); !errors.Is(err, c.want) {
			t.Errorf("revision %d: error %v, want %v", c.revision, err, c.want)
		}
	}
	snapshot, err := s.Encode()
	testenv.Must(t, err)
	decoded, err := Decode(snapshot)
	testenv.Must(t, err)
	if !reflect.DeepEqual(decoded.HTTPS, httpsRecord(2)) || decoded.FeatureLevel() != feature.TrueResponses {
		t.Errorf("the snapshot has level %d and the record %+v", decoded.FeatureLevel(), decoded.HTTPS)
	}
}

func TestRecoveryKeepsTheCertificateButNotTheAccount(t *testing.T) {
	s := &State{Nodes: map[string]Node{"a": {ID: "a"}}, HTTPS: httpsRecord(1)}
	s.HTTPS.Account.Former, s.HTTPS.Account.Retired = []string{"former"}, []PrivateKey{PrivateKey("planted")}
	next, err := s.Recover("a", 0)
	testenv.Must(t, err)
	want := httpsRecord(1)
	if want.Account = (Account{}); !reflect.DeepEqual(next.HTTPS, want) {
		t.Errorf("the record is %+v, want %+v", next.HTTPS, want)
	}
}

func TestPrivateKeyIsNotPrinted(t *testing.T) {
	var out strings.Builder
	h := httpsRecord(1)
	h.Account.Retired = []PrivateKey{h.Account.Key}
	fmt.Fprintf(&out, "%v %+[1]v %#[1]v %s %[2]x %[2]q", h, h.Account.Key)
	slog.New(slog.NewTextHandler(&out, nil)).Info("", "record", h)
	slog.New(slog.NewJSONHandler(&out, nil)).Info("", "key", h.Account.Key)
	for _, form := range []string{"planted", "112 108", "0x70", "706c", "cGxhbnRl"} {
		if strings.Contains(out.String(), form) {
			t.Errorf("the key appears as %q in:\n%s", form, &out)
		}
	}
}
