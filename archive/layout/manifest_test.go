package layout

import (
	"bytes"
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lsnode/lsnode/archive/store"
)

func TestEpochIsNotAlteredUnseen(t *testing.T) {
	e := Epoch{
		Version: Version, Cluster: "c", Database: "app", Epoch: 7, Node: "n", PageSize: 4096,
		Created: time.Date(2026, 1, 2, 3, 4, 5, 678, time.UTC), Parent: 5, Branch: 99, BranchChecksum: 1 << 63,
	}
	b, err := e.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if got, err := DecodeEpoch(b, "app", 7); err != nil || got != e {
		t.Fatalf("%+v, %v", got, err)
	}
	later := bytes.Replace(b, []byte(`"version": 1`), []byte(`"version": 2`), 1)
	if _, err := DecodeEpoch(later, "app", 7); !errors.Is(err, ErrVersion) || !strings.Contains(err.Error(), "epoch.json: written by an unsupported version of lsnode: found version 2, this binary supports 1; upgrade this node") {
		t.Errorf("a later version: %v", err)
	}
	for bit := range 8 * len(b) {
		bad := slices.Clone(b)
		bad[bit/8] ^= 1 << (bit % 8)
		if _, err := DecodeEpoch(bad, "app", 7); !errors.Is(err, ErrManifest) && !errors.Is(err, ErrVersion) {
			t.Errorf("bit %d, in %q: %v", bit, bad[max(0, bit/8-10):min(len(bad), bit/8+10)], err)
		}
	}
	for n := range b {
		if _, err := DecodeEpoch(b[:n], "app", 7); err == nil {
			t.Errorf("cut at %d: no error", n)
		}
	}
}

func TestContentsAreNotAlteredUnseen(t *testing.T) {
	c := Contents{Epoch: 3, Pre: 1 << 63, Post: 1<<63 | 5, Time: time.Date(2026, 1, 2, 3, 4, 5, 678, time.UTC), Sum: 0xabcdef01}
	meta := c.Meta()
	if got, err := ParseContents(meta); err != nil || got != c {
		t.Fatalf("%+v, %v", got, err)
	}
	for key, value := range meta {
		for bit := range 8 * len(value) {
			b := []byte(value)
			b[bit/8] ^= 1 << (bit % 8)
			bad := maps.Clone(meta)
			bad[key] = string(b)
			if _, err := ParseContents(bad); !errors.Is(err, ErrManifest) {
				t.Errorf("%s %q: %v", key, b, err)
			}
		}
		bad := maps.Clone(meta)
		delete(bad, key)
		if _, err := ParseContents(bad); !errors.Is(err, ErrManifest) {
			t.Errorf("without %s: %v", key, err)
		}
	}
	if _, err := ParseContents(store.Meta{store.MetaTime: "2026-01-02T03:04:05Z"}); !errors.Is(err, ErrManifest) {
		t.Errorf("of Litestream: %v", err)
	}
}

func FuzzDecodeEpoch(f *testing.F) {
	b, err := Epoch{Version: 1, Database: "app", Epoch: 7}.Encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		e, err := DecodeEpoch(b, "app", 7)
		if err == nil && (e.Database != "app" || e.Epoch != 7) {
			t.Errorf("%+v", e)
		}
	})
}

func TestIsSegment(t *testing.T) {
	for key, want := range map[string]bool{
		EpochFolder("app", 3, false).Key(Segment{LevelRaw, 7, 9}):      true,
		EpochFolder("app", 3, false).Key(Segment{LevelSnapshot, 1, 9}): true,
		// This key uses the layout for local directories. IsSegment recognizes only the S3 layout.
		EpochFolder("app", 3, true).Key(Segment{LevelRaw, 7, 9}): false,
		// A key with an extra leading directory belongs to another archive and must be rejected.
		"other/" + EpochFolder("app", 3, false).Key(Segment{LevelRaw, 7, 9}): false,
		EpochFolder("app", 3, false).Manifest():                              false,
		"app/0000000000000003/00009/0000000000000001-0000000000000009.ltx":   false,
		"app.db/0009/0000000000000001-0000000000000009.ltx":                  false, // a Litestream replica
		"photos/video.mp4": false,
		"":                 false,
		"/":                false,
	} {
		if got := IsSegment(key); got != want {
			t.Errorf("%q: %t", key, got)
		}
	}
}

// Earlier versions verify the other keys, so the time of the first commit must not change any of them.
func TestFirstCommitTimeIsAnOptionalKey(t *testing.T) {
	old := Contents{Epoch: 3, Pre: 1 << 63, Post: 1<<63 | 5, Time: time.Date(2026, 1, 2, 3, 4, 5, 678, time.UTC), Sum: 0xabcdef01}
	c := old
	c.First = old.Time.Add(-time.Minute)
	meta := c.Meta()
	if got, err := ParseContents(meta); err != nil || got != c {
		t.Fatalf("ParseContents() = %+v, %v, want %+v", got, err, c)
	}
	value := meta[metaFirst]
	for bit := range 8 * len(value) {
		b := []byte(value)
		b[bit/8] ^= 1 << (bit % 8)
		meta[metaFirst] = string(b)
		if got, err := ParseContents(meta); err != nil || got != old {
			t.Errorf("with the damaged value %q, ParseContents() = %+v, %v, want %+v", b, got, err, old)
		}
	}
	if delete(meta, metaFirst); !maps.Equal(meta, old.Meta()) {
		t.Errorf("the other keys are %v, want %v", meta, old.Meta())
	}
}

// Without its key, a segment has the metadata of an earlier version, whose time of the first commit is not trusted.
func TestDatedIsAnOptionalKey(t *testing.T) {
	at := time.Date(2026, 1, 2, 3, 4, 5, 678, time.UTC)
	old := Contents{Epoch: 3, Pre: 1 << 63, Post: 1<<63 | 5, Time: at, First: at.Add(-time.Minute), Sum: 0xabcdef01}
	c := old
	c.Dated = true
	meta := c.Meta()
	if got, err := ParseContents(meta); err != nil || got != c {
		t.Fatalf("ParseContents() = %+v, %v, want %+v", got, err, c)
	}
	if !SameMeta(meta, old.Meta()) || SameMeta(meta, Contents{Epoch: 3}.Meta()) {
		t.Error("SameMeta does not ignore exactly that key")
	}
	meta[metaDated] = "00000000"
	if got, err := ParseContents(meta); err != nil || got != old {
		t.Errorf("with a damaged value, ParseContents() = %+v, %v, want %+v", got, err, old)
	}
	delete(meta, metaDated)
	if got, err := ParseContents(meta); err != nil || got != old || !maps.Equal(meta, old.Meta()) {
		t.Errorf("without the key, the metadata %v is read as %+v, %v, want %+v", meta, got, err, old)
	}
}
