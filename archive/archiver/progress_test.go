package archiver

import (
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/archive/layout"
)

// TestReport checks that an encoded archive progress report can be parsed again, with or without its version
// field. A report with a later format version must be rejected.
func TestReport(t *testing.T) {
	want := Report{Epoch: 3, TXID: 9, Deletes: []Range{{Epoch: 1, Folder: true}}}
	b, err := want.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(string(b), `"v":1`) {
		t.Errorf("it has no version: %s", b)
	}
	old := json.RawMessage(strings.Replace(string(b), `"v":1,`, "", 1))
	for _, b := range []json.RawMessage{b, old} {
		if got, err := ParseReport(b); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s: %+v, %v", b, got, err)
		}
	}
	got, err := ParseReport(json.RawMessage(`{"v":2,"epoch":"x"}`))
	if !errors.Is(err, layout.ErrVersion) || !strings.Contains(err.Error(), "found version 2, this binary supports 1; upgrade this node") || !reflect.DeepEqual(got, Report{}) {
		t.Errorf("a later version: %+v, %v", got, err)
	}
}
