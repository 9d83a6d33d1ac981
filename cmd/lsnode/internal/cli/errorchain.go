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

// errorText returns the message to print for a command's error. It removes redundant parts from errors that a
// node returned and from "connection refused" errors.
func errorText(err error) string {
	if _, fromNode := errors.AsType[*api.Error](err); fromNode {
		return shortenChain(err.Error())
	}
	if dial, ok := errors.AsType[*net.OpError](err); ok && errors.Is(dial, syscall.ECONNREFUSED) {
		// If the message mentions the address more than once, shorten the dial error to "connection refused".
		if address := fmt.Sprint(dial.Addr); strings.Count(err.Error(), address) > 1 {
			return strings.Replace(err.Error(), dial.Error(), "connection refused", 1)
		}
	}
	return err.Error()
}

// internalPrefixes are the prefixes to remove from a node's error message before showing it to an operator.
// They classify the error for programs or name an internal step.
var internalPrefixes = []string{"refused", "invalid", "plan restore"}

// shortenChain removes noise from the start of an error message that has passed through several layers. It
// drops internal prefixes and repetitions of the operation's name, keeping the most detailed form of that name.
// For example, "switch over: refused: switch over to n9: unknown node" becomes "switch over to n9: unknown
// node".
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
