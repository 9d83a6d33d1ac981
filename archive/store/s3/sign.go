package s3

import (
	"context"
	"net/http"
	"sync"
	"time"

	"github.com/aws/aws-sdk-go-v2/aws"
	v4 "github.com/aws/aws-sdk-go-v2/aws/signer/v4"
	"github.com/aws/aws-sdk-go-v2/service/s3"
)

// signer signs S3 requests. It leaves the Accept-Encoding header out of the signature, because a proxy such
// as Google's front end may rewrite that header. It also translates conditional writes for Google Cloud
// Storage, and adds the Tigris object store's consistency header.
type signer struct {
	google         *google
	customEndpoint bool // an endpoint other than Amazon's default is configured

	mu     sync.Mutex
	secret string     // Secret access key for which the cached signer was created; guarded by mu.
	next   *v4.Signer // Cached SDK signer, which computes the signatures; guarded by mu.
}

var _ s3.HTTPSignerV4 = (*signer)(nil)

// signerFor returns an SDK signer for secret. The SDK's signer caches derived keys by access key ID only,
// so a new secret for the same ID needs a new signer.
func (s *signer) signerFor(secret string) *v4.Signer {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.next == nil || s.secret != secret {
		s.secret, s.next = secret, v4.NewSigner()
	}
	return s.next
}

const (
	acceptEncoding = "Accept-Encoding"
	// tigrisStrict is the header that requests strong consistency from Tigris, an S3-compatible service. A host
	// name does not reliably identify Tigris, so other custom endpoints may receive the header too. Tigris no longer
	// documents the header, so only a bucket's location type can be relied on.
	tigrisStrict = "X-Tigris-Consistent"
)

// SignHTTP implements [s3.HTTPSignerV4].
func (s *signer) SignHTTP(ctx context.Context, keys aws.Credentials, r *http.Request, payloadHash, service,
	region string, at time.Time, options ...func(*v4.SignerOptions)) error {
	if accepted, ok := r.Header[acceptEncoding]; ok {
		delete(r.Header, acceptEncoding)
		defer func() { r.Header[acceptEncoding] = accepted }()
	}
	if s.google.sign(r, keys, payloadHash, region, at) {
		return nil
	}
	if s.customEndpoint && !s.google.detected.Load() {
		r.Header.Set(tigrisStrict, "true")
	}
	return s.signerFor(keys.SecretAccessKey).SignHTTP(ctx, keys, r, payloadHash, service, region, at, options...)
}
