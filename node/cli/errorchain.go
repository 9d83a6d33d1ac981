package cli

import (
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"

	"github.com/lsnode/lsnode/node/api"
)

// errorText returns the message of a command's error, shortened if a node reported the error or is not running.
func errorText(err error) string {
	if _, fromNode := errors.AsType[*api.Error](err); fromNode {
		return shortenChain(err.Error())
	}
	if dial, ok := errors.AsType[*net.OpError](err); ok && errors.Is(dial, syscall.ECONNREFUSED) {
		// The caller has named the address already.
		if address := fmt.Sprint(dial.Addr); strings.Count(err.Error(), address) > 1 {
			return strings.Replace(err.Error(), dial.Error(), "connection refused", 1)
		}
	}
	return err.Error()
}

// internalPrefixes are parts of a node's error that classify it for programs or name an internal step.
var internalPrefixes = []string{"refused", "invalid", "plan restore"}

// shortenChain removes the prefixes between the operation and the cause that add nothing for an operator.
// The command, the node and the primary each name the operation, because each also has other callers. The
// most specific name is kept, and the text from the first other part on is unchanged.
func shortenChain(message string) string {
	parts := strings.Split(message, ": ")
	operation, rest := parts[0], parts[1:]
	for ; len(rest) > 1; rest = rest[1:] {
		switch part := rest[0]; {
		case slices.Contains(internalPrefixes, part), strings.HasPrefix(part, "call cluster."):
		case strings.HasPrefix(operation, part):
		case strings.HasPrefix(part, operation+" "):
			operation = part
		default:
			return operation + ": " + strings.Join(rest, ": ")
		}
	}
	return strings.Join(append([]string{operation}, rest...), ": ")
}
