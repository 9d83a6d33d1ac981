package s3

import (
	"errors"
	"net/http"
	"regexp"
	"slices"

	smithyhttp "github.com/aws/smithy-go/transport/http"

	"github.com/lsnode/lsnode/internal/s3region"
)

// expectedRegion matches the message with which servers reject a signature for another region.
var expectedRegion = regexp.MustCompile(`(?i)region\b.*\bexpecting ['"]([\w-]+)['"]`)

// explainRegion returns an [*s3region.Error] if the response that caused err names another region, and otherwise err.
func (s *Store) explainRegion(err error) error {
	response, ok := errors.AsType[*smithyhttp.ResponseError](err)
	if !ok || !slices.Contains([]int{http.StatusMovedPermanently, http.StatusTemporaryRedirect, http.StatusBadRequest}, status(err)) {
		return err
	}
	// A server that accepts any region may send the header with unrelated errors. A response to HEAD has no code of its own.
	unrelated := status(err) == http.StatusBadRequest && code(err) != "BadRequest" && code(err) != "AuthorizationHeaderMalformed" &&
		code(err) != "IllegalLocationConstraintException"
	region := ""
	if m := expectedRegion.FindStringSubmatch(err.Error()); m != nil {
		region = m[1]
	} else if !unrelated {
		region = response.Response.Header.Get("X-Amz-Bucket-Region")
	}
	if region == "" || region == s.client.Options().Region {
		return err
	}
	if status(err) != http.StatusBadRequest {
		err = response // without the general advice for redirects
	}
	return &s3region.Error{Bucket: s.options.Bucket, Region: region, Used: s.client.Options().Region, Err: err}
}
