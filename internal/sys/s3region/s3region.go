// Package s3region defines the error for a request that was signed for the wrong region.
package s3region

import "fmt"

// Error means that the store has named another region for a bucket than the one in use.
type Error struct {
	Bucket       string
	Region, Used string
	Err          error // the store's response
}

// Error starts with the region, because stores report this mistake like a problem with the credentials.
func (e *Error) Error() string {
	return fmt.Sprintf("bucket %s is in region %s, not %s; set region=%[2]s in the URL, or AWS_REGION=%[2]s if the URL names no region: %[4]v",
		e.Bucket, e.Region, e.Used, e.Err)
}

// Unwrap returns the store's response.
func (e *Error) Unwrap() error { return e.Err }
