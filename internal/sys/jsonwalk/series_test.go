package jsonwalk

import (
	"reflect"
	"testing"
)

func TestMembersLikeEqualsMembers(t *testing.T) {
	var reused []Member
	for _, text := range []string{`{"a":1,"b":[2]}`, `{"a":3,"\u0062":4,"c":5}`, `{"b":6}`, `{}`, `null`, `{"a":7}`, `{"a":`} {
		var want []Member
		var captured []byte
		wantErr := Walk([]byte(text), func(r *Reader) { want = r.Members() })
		err := Walk([]byte(`{"x" : `+text+`}`), func(r *Reader) {
			for range r.Object() {
				captured = r.Capture(func() { reused = r.MembersLike(reused) })
			}
		})
		if !reflect.DeepEqual(reused, want) || (err == nil) != (wantErr == nil) {
			t.Errorf("%s: got %q, %v; want %q, %v", text, reused, err, want, wantErr)
		}
		if err == nil && string(captured) != text {
			t.Errorf("captured %s, want %s", captured, text)
		}
	}
}
