// This file defines the error for a request that was signed for the wrong region.

package store

import "fmt"

// RegionError means that the store has named another region for a bucket than the one in use.
type RegionError struct {
	Bucket       string
	Region, Used string
	Err          error // the store's response
}

// Error starts with the region, because stores report this mistake like a problem with the credentials.
func (e *RegionError) Error() string {
	return fmt.Sprintf("bucket %s is in region %s, not %s; set region=%[2]s in the URL, or AWS_REGION=%[2]s if the URL names no region: %[4]v",
		e.Bucket, e.Region, e.Used, e.Err)
}

// Unwrap returns the store's response.
func (e *RegionError) Unwrap() error { return e.Err }
