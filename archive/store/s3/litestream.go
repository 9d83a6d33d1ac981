package s3

import (
	"fmt"
	"os"

	"github.com/aws/aws-sdk-go-v2/aws"
)

// explainLitestreamKey adds advice to an error about credentials if Litestream's variables hold a key other than the
// one in use. lsnode does not fall back to that key, because it would override a host's role.
func explainLitestreamKey(err error, used aws.Credentials) error {
	differs := func(variable, used string) bool {
		value := os.Getenv(variable)
		return value != "" && value != used
	}
	if !differs("LITESTREAM_ACCESS_KEY_ID", used.AccessKeyID) && !differs("LITESTREAM_SECRET_ACCESS_KEY", used.SecretAccessKey) {
		return err
	}
	return fmt.Errorf("%w; lsnode ignores LITESTREAM_ACCESS_KEY_ID and LITESTREAM_SECRET_ACCESS_KEY; to use that key, "+
		"copy them to AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", err)
}
