package replication

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/walstream/stream"
)

// OpenSealer derives the keys that encrypt messages on an external NATS server.
func (l *Link) OpenSealer() (err error) {
	keys, err := sealKeys(l.cluster.Tokens())
	if err != nil {
		return err
	}
	l.sealer, err = stream.NewSealer(l.cluster.ID(), keys...)
	return err
}

// SetTokens switches the encryption of messages on an external NATS server to keys derived from the given
// cluster tokens. It does nothing unless [Link.OpenSealer] was called.
func (l *Link) SetTokens(tokens []secure.Token) {
	if l.sealer == nil {
		return
	}
	keys, err := sealKeys(tokens)
	if err == nil {
		err = l.sealer.SetKeys(keys...)
	}
	if err != nil {
		l.logger.Error("cannot switch to the new message encryption key", "error", err)
	}
}

// sealKeys derives one message encryption key from each token.
func sealKeys(tokens []secure.Token) (keys []stream.Key, err error) {
	for _, t := range tokens {
		id, err := hex.DecodeString(t.KeyID()[:8])
		if err != nil {
			return nil, fmt.Errorf("create sealer: %w", err)
		}
		key := stream.Key{ID: binary.BigEndian.Uint32(id)}
		copy(key.Secret[:], t.SealingKey())
		keys = append(keys, key)
	}
	return keys, nil
}
