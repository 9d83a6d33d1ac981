package rpc

import (
	"cmp"
	"errors"
	"fmt"
)

var (
	// ErrUnreachable is wrapped when there was no connection to the peer, so it did not receive the request.
	ErrUnreachable = errors.New("node is unreachable")
	// ErrLost is wrapped when the connection closed before the response arrived. The peer may or may not have
	// received the request.
	ErrLost = errors.New("connection was lost before the response")
	// ErrClosed is wrapped by the error of a call that is made after [Client.Close].
	ErrClosed = errors.New("client is closed")
)

// Error codes that this package assigns.
const (
	// CodeInternal is the code for a method's panic, or for a method's error that does not wrap an [Error] with
	// a valid code.
	CodeInternal = "internal"
	// CodeUnknownMethod means that the peer has no such method, because it runs another version of lsnode or
	// has not registered the method yet.
	CodeUnknownMethod = "unknown-method"
	// CodeBadRequest means that the peer could not decode the request.
	CodeBadRequest = "bad-request"
)

// Error is an error response from the peer. A method returns an Error to set a code that the caller can
// test for.
type Error struct {
	Code    string // at most 255 bytes
	Message string
}

// Error returns the message, or the code if the message is empty.
func (e *Error) Error() string { return cmp.Or(e.Message, e.Code) }

// Errorf returns an [Error] with the given code and a formatted message.
func Errorf(code, format string, args ...any) *Error {
	return &Error{Code: code, Message: fmt.Sprintf(format, args...)}
}

// Code returns the code of the [Error] that err wraps, or "" if it wraps none.
func Code(err error) string {
	if e, ok := errors.AsType[*Error](err); ok {
		return e.Code
	}
	return ""
}
