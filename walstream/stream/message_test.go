package stream

import (
	"errors"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/walstream"
	"github.com/lsnode/lsnode/walstream/internal/wiretest"
)

// A message with a newer format version is rejected, whether or not it is encrypted.
func TestMessagesOfLaterVersions(t *testing.T) {
	x := wiretest.Txn(wiretest.Seeded(t), "db", 2, 512, 1, 2)
	message := encodeWhole(nil, wiretest.Records(t, x)[0])
	message[0] = 2
	key := Key{ID: 1}
	sealer, err := NewSealer("cluster", key)
	if err != nil {
		t.Fatal(err)
	}
	sealed := sealer.seal(nil, "db", x.Post, message)
	sealed[0] = 2
	_, plainErr := decodeMessage(message, "db")
	_, sealedErr := sealer.open(sealed, "db")
	for _, err := range []error{plainErr, sealedErr} {
		if !errors.Is(err, walstream.ErrVersion) || !strings.Contains(err.Error(), "2 (supported up to 1); upgrade this node") {
			t.Errorf("got %v", err)
		}
	}
}
