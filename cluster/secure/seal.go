package secure

import (
	"crypto/aes"
	"crypto/cipher"
	"errors"
	"fmt"
)

const infoSuccession = "lsnode 1 succession key"

// errSealed means that the encrypted new token of a token rotation could not be decrypted. The cipher's own
// error adds no information.
var errSealed = errors.New("it was not sealed with this token, or was modified")

// SealSuccessor encrypts the token that replaces t in a token rotation, with a key derived from t. The context
// argument is authenticated as additional data. Decryption requires t and the same context.
func (t Token) SealSuccessor(next Token, context string) ([]byte, error) {
	aead, err := t.successionAEAD()
	if err != nil {
		return nil, fmt.Errorf("seal token: %w", err)
	}
	return aead.Seal(nil, nil, []byte(next.Reveal()), []byte(context)), nil
}

// OpenSuccessor decrypts a token that [Token.SealSuccessor] encrypted with t and the same context argument.
func (t Token) OpenSuccessor(sealed []byte, context string) (Token, error) {
	aead, err := t.successionAEAD()
	if err != nil {
		return Token{}, fmt.Errorf("open sealed token: %w", err)
	}
	text, err := aead.Open(nil, nil, sealed, []byte(context))
	if err != nil {
		return Token{}, fmt.Errorf("open sealed token: %w", errSealed)
	}
	return ParseToken(string(text))
}

func (t Token) successionAEAD() (cipher.AEAD, error) {
	block, err := aes.NewCipher(t.derive(infoSuccession, 32))
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
