package s3

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// pathStyleCodes holds the error codes with which stores refuse a bucket name in the URL's path.
var pathStyleCodes = []string{
	"SecondLevelDomainForbidden", // Alibaba Cloud OSS
	"PathStyleDomainForbidden",   // Tencent COS
	"VirtualHostDomainRequired",  // Huawei OBS
}

// hostStyleDomains holds the domains of Alibaba Cloud OSS and Tigris, which refuse that style for all or for newer
// buckets. Their refusal may have no such code: a response to HEAD never has one.
var hostStyleDomains = []string{".aliyuncs.com", ".storage.dev", ".tigris.dev"}

// explainPathStyle adds advice to err if the store may have refused the request for its addressing style.
func (s *Store) explainPathStyle(err error) error {
	u, parseErr := url.Parse(s.pathStyleEndpoint)
	if s.pathStyleEndpoint == "" || parseErr != nil {
		return err
	}
	known := slices.ContainsFunc(hostStyleDomains, func(domain string) bool { return strings.HasSuffix(u.Hostname(), domain) })
	unspecific := status(err) == http.StatusForbidden && slices.Contains([]string{"AccessDenied", "Forbidden"}, code(err))
	if !slices.Contains(pathStyleCodes, code(err)) && !(known && unspecific) {
		return err
	}
	u.User = nil
	// An endpoint from the environment is always addressed in path style, so the URL must name it.
	return fmt.Errorf("%w; this store may require the bucket in the host name: set endpoint=%s&path-style=false in the URL",
		err, u)
}
