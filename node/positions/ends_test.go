package positions

import (
	"testing"

	"github.com/lsnode/lsnode/node/nodetest"
	"github.com/lsnode/lsnode/walstream"
)

type standings = map[string]walstream.Position

func TestDigest(t *testing.T) {
	base := standings{"a": nodetest.At(1, 1), "b": nodetest.At(1, 2)}
	same := standings{"b": nodetest.At(1, 2), "a": nodetest.At(1, 1)}
	if digest(base) != digest(same) {
		t.Error("two digests of the same")
	}
	for what, other := range map[string]standings{
		"one is missing":   {"a": nodetest.At(1, 1)},
		"swapped":          {"a": nodetest.At(1, 2), "b": nodetest.At(1, 1)},
		"another epoch":    {"a": nodetest.At(2, 1), "b": nodetest.At(1, 2)},
		"another checksum": {"a": {Epoch: 1, TXID: 1, Checksum: walstream.ChecksumFlag | 77}, "b": nodetest.At(1, 2)},
		"another name":     {"a": nodetest.At(1, 1), "c": nodetest.At(1, 2)},
		"nothing":          {},
	} {
		if digest(base) == digest(other) {
			t.Errorf("%s: the same digest", what)
		}
	}
}
