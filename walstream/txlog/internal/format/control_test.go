package format

import (
	"testing"
	"time"

	"github.com/lsnode/lsnode/walstream"
)

// FuzzControl checks that parsing a control frame (the log's own metadata) never panics. It also checks that a
// valid [KindVoid] frame, which discards transactions, is unchanged after being encoded and parsed again.
func FuzzControl(f *testing.F) {
	last := walstream.Header{
		Database: "a", Kind: walstream.KindBase, PageSize: 4096, PageCount: 9, Time: time.UnixMilli(5).UTC(),
		Post: walstream.Position{Epoch: 1, TXID: 2, Checksum: 3},
	}
	v := &Void{Database: "a", From: Location{1, 2}, Last: last}
	f.Add(AppendVoid(nil, v), false)
	f.Add(AppendVoid(nil, &Void{Database: "a", Forget: true}), true)
	f.Add(AppendMark(nil, Location{3, 4}), true)
	f.Fuzz(func(t *testing.T, b []byte, fix bool) {
		if n, err := ControlSize(b); fix && err == nil && n <= len(b) {
			b = appendControl(nil, b[5], b[controlHeader:n])
		}
		kind, body, err := ParseControl(b)
		if err != nil {
			return
		}
		if kind != KindVoid {
			return
		}
		v, err := ParseVoid(body)
		if err != nil {
			return
		}
		w, err := ParseVoid(AppendVoid(nil, v)[controlHeader:])
		if err != nil || *w != *v {
			t.Fatalf("%+v, then %+v: %v", v, w, err)
		}
	})
}
