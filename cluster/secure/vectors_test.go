package secure_test

// These test vectors are the values that must be derived from the token with the secret 00 01 02 ... 1f. They
// were computed independently with HKDF-SHA-256 (RFC 5869).
const (
	wantKeyID      = "954ab66956f31f78"
	wantGossipKey  = "100955d37d780b9eb864b10b0da8b2af152eb52fb8a0efd9f1e4468898335ea2"
	wantSealingKey = "99a3de62d39d374a6df37e7b560ceb69a509f4786924e58d69eeda0c63fe3dcb"
	wantArchiveKey = "07adf46ee4aad04fd1a2cb21c5d88082ed47fcba11cf6d77e0f10df0199d1b95"
)
