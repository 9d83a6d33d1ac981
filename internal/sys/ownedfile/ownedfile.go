// Package ownedfile reads the small files through which a client finds and authenticates to a local node.
//
// The data directory belongs to the node's user, which often also runs the application. That user chooses the address to which a
// client connects, and can replace the token's file with a link. So root must not read a file there that the directory's owner
// could not have read.
package ownedfile

import "errors"

// ErrForeign means that root has refused to read a file.
var ErrForeign = errors.New("it is a special file, or a link to a file that the directory's owner cannot read, so root does not read it; " +
	"replace it with a regular file")
