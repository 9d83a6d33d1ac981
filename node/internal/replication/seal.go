package replication

import (
	"encoding/binary"
	"encoding/hex"
	"fmt"

	"github.com/lsnode/lsnode/cluster/secure"
	"github.com/lsnode/lsnode/walstream/stream"
)

// OpenSealer makes the keys with which messages on somebody else's NATS are
// sealed.
func (l *Link) OpenSealer() (err error) {
	keys, err := sealKeys(l.cluster.Tokens())
	if err != nil {
		return err
	}
	l.sealer, err = stream.NewSealer(l.cluster.ID(), keys...)
	return err
}

// Rekeyed has the live stream go by other tokens.
func (l *Link) Rekeyed(tokens []secure.Token) {
	if l.sealer == nil {
		return
	}
	keys, err := sealKeys(tokens)
	if err == nil {
		err = l.sealer.SetKeys(keys...)
	}
	if err != nil {
		l.logger.Error("seal messages with another key", "error", err)
	}
}

// sealKeys returns the keys of tokens for messages on somebody else's NATS.
func sealKeys(tokens []secure.Token) (keys []stream.Key, err error) {
	for _, t := range tokens {
		id, err := hex.DecodeString(t.KeyID()[:8])
		if err != nil {
			return nil, fmt.Errorf("make sealer: %w", err)
		}
		key := stream.Key{ID: binary.BigEndian.Uint32(id)}
		copy(key.Secret[:], t.SealingKey())
		keys = append(keys, key)
	}
	return keys, nil
}
