package jsonwalk

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"
)

// readAny reads a value as encoding/json does with UseNumber.
func readAny(r *Reader) (v any) {
	switch r.Peek() {
	case '{':
		object := map[string]any{}
		for name := range r.Object() {
			key := string(name)
			object[key] = readAny(r)
		}
		return object
	case '[':
		array := []any{}
		for range r.Array() {
			array = append(array, readAny(r))
		}
		return array
	case '"':
		return string(r.Text())
	case '0':
		return json.Number(r.Raw())
	}
	r.Decode(&v)
	return v
}

func FuzzReaderMatchesEncodingJSON(f *testing.F) {
	for _, text := range []string{
		``, ` `, `null`, ` {"a":[1,-2.5e999,true,false,null,{}],"b":[]} `, `{"a":1,"a":2,"A":3}`, `{"\u0061\n":"\"\\\/\b\u0000"}`,
		`"\ud83d\ude00 \ud83d \ude00 \ud83d\u0041"`, "\"\xff é \xe2\x80\"", "{\"\xff\":\"\xff\\n\"}", "\"\x00\"", `"\x"`,
		`{} {}`, `1 x`, `[1,]`, `[1}`, `{"a"}`, `{"a":}`, `{1:2}`, `{"a":1`, `[01]`, `]`,
		strings.Repeat("[", 10_000) + strings.Repeat("]", 10_000), strings.Repeat("[", 10_001) + strings.Repeat("]", 10_001),
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		var got, want any
		err, skipErr := Walk(data, func(r *Reader) { got = readAny(r) }), Walk(data, func(*Reader) {})
		if valid := json.Valid(data); valid != (err == nil) || valid != (skipErr == nil) {
			t.Fatalf("%.100q: got the errors %v and %v, but its validity is %t", data, err, skipErr, valid)
		}
		if err != nil {
			return
		}
		d := json.NewDecoder(bytes.NewReader(data))
		d.UseNumber()
		if err := d.Decode(&want); err != nil {
			t.Fatal(err)
		}
		streamed := readAny(New(iotest.OneByteReader(bytes.NewReader(data))))
		if !reflect.DeepEqual(got, want) || !reflect.DeepEqual(streamed, want) {
			t.Errorf("%.100q: got %.100q, and %.100q from a stream; want %.100q", data, got, streamed, want)
		}
		wantText, wantOK := want.(string)
		if text, ok := Unquote(bytes.TrimSpace(data)); ok != wantOK || string(text) != wantText {
			t.Errorf("Unquote(%.100q) = %.100q, %t", data, text, ok)
		}
	})
}

func TestValuesAreYieldedInOrder(t *testing.T) {
	for text, want := range map[string]string{
		`{"a":[1,{},[]],"\u0062":"x"} 2`: `0{ 1a[ ^2:1 2{ 2[ 1b:"x"`,
		`[[null],tru,3]`:                 `0[ 1[ ^2:null`,
		`[[1}]`:                          `0[ 1[ ^2:1`,
		`]`:                              ``,
	} {
		var got []string
		for v := range Values([]byte(text)) {
			switch {
			case v.Raw == nil:
				got = append(got, fmt.Sprintf("%d%s%c", v.Depth, v.Name, v.Kind))
			case v.First:
				got = append(got, fmt.Sprintf("^%d%s:%s", v.Depth, v.Name, v.Raw))
			default:
				got = append(got, fmt.Sprintf("%d%s:%s", v.Depth, v.Name, v.Raw))
			}
		}
		if strings.Join(got, " ") != want {
			t.Errorf("%s: got %s, want %s", text, got, want)
		}
	}
}

func TestAppendStringEscapesLittle(t *testing.T) {
	got := AppendString([]byte("x"), []byte("<\"\x00\xff…\u2028\u2029"))
	if want := `x"<\"\u0000` + "\ufffd…" + `\u2028\u2029"`; string(got) != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestUnreadValuesAreSkipped(t *testing.T) {
	var got []int64
	err := Walk([]byte(`{"a":{"n":[0]},"b":"n","n":[1,[2],3,{}],"c":null}`), func(r *Reader) {
		for name := range r.Object() {
			if string(name) != "n" {
				continue
			}
			for range r.Array() {
				if r.Peek() == '0' {
					got = append(got, r.Int())
				}
			}
		}
	})
	if want := []int64{1, 3}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, %v; want %v", got, err, want)
	}
}

func TestWrongKindFails(t *testing.T) {
	for text, read := range map[string]func(*Reader){
		`null`:                func(r *Reader) { r.Text() },
		`"1"`:                 func(r *Reader) { r.Int() },
		`9223372036854775808`: func(r *Reader) { r.Int() },
		`[]`:                  func(r *Reader) { r.Members() },
	} {
		if err := Walk([]byte(text), read); err == nil || !strings.Contains(err.Error(), "expected") {
			t.Errorf("%s: got %v, want an error that names the expected kind", text, err)
		}
	}
}

func TestMembersStayValid(t *testing.T) {
	const text = `{"b": [1, 2], "\u0061":"x\n", "b":null}`
	want := []Member{{"b", []byte(`[1, 2]`)}, {"a", []byte(`"x\n"`)}, {"b", []byte(`null`)}}
	var walked []Member
	err := Walk([]byte(text), func(r *Reader) { walked = r.Members() })
	streamed := New(iotest.OneByteReader(strings.NewReader(text))).Members()
	if err != nil || !reflect.DeepEqual(walked, want) || !reflect.DeepEqual(streamed, want) {
		t.Errorf("got %q, %v, and %q from a stream; want %q", walked, err, streamed, want)
	}
}

// A caller must be able to tell a complete stream from one that was cut short.
func TestStreamEndsWithEOFOnlyBetweenValues(t *testing.T) {
	for _, tt := range []struct {
		in   io.Reader
		want error
	}{
		{strings.NewReader("{}\n{}\n"), io.EOF},
		{strings.NewReader("{}\n{\"a\":1"), io.ErrUnexpectedEOF},
		{io.MultiReader(strings.NewReader("{}\n"), iotest.ErrReader(io.ErrUnexpectedEOF)), io.ErrUnexpectedEOF},
	} {
		r := New(tt.in)
		for r.Err() == nil {
			r.Members()
		}
		if !errors.Is(r.Err(), tt.want) {
			t.Errorf("got %v, want %v", r.Err(), tt.want)
		}
	}
}
