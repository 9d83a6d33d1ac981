package quorum

import (
	"testing"

	"github.com/lsnode/lsnode/internal/core/database/dbtest"
	"github.com/lsnode/lsnode/walstream"
)

type positionMap = map[string]walstream.Position

func TestDigest(t *testing.T) {
	base := positionMap{"a": dbtest.At(1, 1), "b": dbtest.At(1, 2)}
	same := positionMap{"b": dbtest.At(1, 2), "a": dbtest.At(1, 1)}
	if digest(base) != digest(same) {
		t.Error("two digests of the same")
	}
	for what, other := range map[string]positionMap{
		"one is missing":   {"a": dbtest.At(1, 1)},
		"swapped":          {"a": dbtest.At(1, 2), "b": dbtest.At(1, 1)},
		"another epoch":    {"a": dbtest.At(2, 1), "b": dbtest.At(1, 2)},
		"another checksum": {"a": {Epoch: 1, TXID: 1, Checksum: walstream.ChecksumFlag | 77}, "b": dbtest.At(1, 2)},
		"another name":     {"a": dbtest.At(1, 1), "c": dbtest.At(1, 2)},
		"nothing":          {},
	} {
		if digest(base) == digest(other) {
			t.Errorf("%s: the same digest", what)
		}
	}
}
