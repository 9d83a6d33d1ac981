package s3

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"sync/atomic"

	"github.com/aws/aws-sdk-go-v2/aws"
	"github.com/aws/aws-sdk-go-v2/config"
	"github.com/aws/aws-sdk-go-v2/service/s3"
	smithyendpoints "github.com/aws/smithy-go/endpoints"
	"github.com/aws/smithy-go/middleware"
	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/lsnode/lsnode/archive/store"
	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// region holds the region that a Store's requests are addressed to and signed for. If the user has named none, it
// follows the store's responses. It is safe for concurrent use.
type region struct {
	guessed   bool // the user has named no region
	name      atomic.Pointer[string]
	endpoints s3.EndpointResolverV2
}

// newRegion returns the region of a loaded configuration. option is [Options].Region.
func newRegion(cfg aws.Config, option string) *region {
	named := option != "" || slices.ContainsFunc(cfg.ConfigSources, func(source any) bool {
		switch source := source.(type) {
		case config.EnvConfig:
			return source.Region != ""
		case config.SharedConfig:
			return source.Region != ""
		}
		return false
	})
	r := &region{guessed: !named, endpoints: s3.NewDefaultEndpointResolverV2()}
	r.name.Store(&cfg.Region)
	return r
}

func (r *region) current() string { return *r.name.Load() }

// ResolveEndpoint implements [s3.EndpointResolverV2]. The endpoint also determines the region in the signature.
func (r *region) ResolveEndpoint(ctx context.Context, p s3.EndpointParameters) (smithyendpoints.Endpoint, error) {
	if r.guessed {
		p.Region = r.name.Load()
	}
	return r.endpoints.ResolveEndpoint(ctx, p)
}

// install adds middleware that corrects a guessed region. It surrounds the retries, so the correction costs no attempt
// and no delay.
func (r *region) install(stack *middleware.Stack) error {
	if !r.guessed {
		return nil
	}
	return stack.Finalize.Insert(middleware.FinalizeMiddlewareFunc("FollowRegion", r.follow), "Retry", middleware.Before)
}

// follow sends a request. If the response names another region, it adopts that region and repeats the request once.
func (r *region) follow(ctx context.Context, in middleware.FinalizeInput,
	next middleware.FinalizeHandler) (middleware.FinalizeOutput, middleware.Metadata, error) {
	used := r.current()
	out, metadata, err := next.HandleFinalize(ctx, in)
	named := namedRegion(err)
	if named == "" || named == used {
		return out, metadata, err
	}
	r.name.Store(&named)
	if request, ok := in.Request.(*smithyhttp.Request); !ok || request.RewindStream() != nil {
		return out, metadata, err
	}
	return next.HandleFinalize(ctx, in)
}

// probeRegion requests an object's first byte, so that [region.follow] sees a response with a body.
func (s *Store) probeRegion(ctx context.Context, key string) {
	out, err := s.client.GetObject(ctx, &s3.GetObjectInput{Bucket: s.bucket(), Key: s.name(key), Range: aws.String("bytes=0-0")})
	if err == nil {
		_ = out.Body.Close() // only the region matters
	}
}

var (
	// expectedRegion matches the message with which servers reject a signature for another region.
	expectedRegion = lazyregexp.New(`(?i)region\b.*\bexpecting ['"]([\w-]+)['"]`)
	// regionName matches the names that are safe as a part of a host name.
	regionName = lazyregexp.New(`^[\w-]{1,63}$`)
)

// regionHeader is the response header that names a bucket's region. Also see [regionReader].
const regionHeader = "X-Amz-Bucket-Region"

// mayMeanWrongRegion reports whether stores use an HTTP status to reject a request for another region.
func mayMeanWrongRegion(status int) bool {
	return slices.Contains([]int{http.StatusMovedPermanently, http.StatusTemporaryRedirect, http.StatusBadRequest}, status)
}

// namedRegion returns the bucket's region according to the response that caused err, or "".
func namedRegion(err error) string {
	response, ok := errors.AsType[*smithyhttp.ResponseError](err)
	if !ok || !mayMeanWrongRegion(status(err)) {
		return ""
	}
	// A server that accepts any region may name its own in unrelated errors. A response to HEAD has no code of its own.
	unrelated := status(err) == http.StatusBadRequest && code(err) != "BadRequest" && code(err) != "AuthorizationHeaderMalformed" &&
		code(err) != "IllegalLocationConstraintException"
	name := ""
	if m := expectedRegion.FindStringSubmatch(err.Error()); m != nil {
		name = m[1]
	} else if !unrelated {
		name = response.Response.Header.Get(regionHeader)
	}
	return regionName.FindString(name)
}

// explainRegion returns an [*store.RegionError] if the response that caused err names another region, and otherwise err.
func (s *Store) explainRegion(err error) error {
	named, used := namedRegion(err), s.region.current()
	if named == "" || named == used {
		return err
	}
	if response, ok := errors.AsType[*smithyhttp.ResponseError](err); ok && status(err) != http.StatusBadRequest {
		err = response // without the general advice for redirects
	}
	return &store.RegionError{Bucket: s.options.Bucket, Region: named, Used: used, Err: err}
}
