//go:build linux && cgo

package sqlitefile

import (
	"fmt"
	"runtime/debug"
)

// recoverFault keeps the process alive when another process truncates a mapped -shm file. Accessing the
// truncated part of the mapping raises SIGBUS. Methods that access the mapping start with
//
//	defer recoverFault(debug.SetPanicOnFault(true), &err)
//
// After a fault, such a method returns zero values. If the pointer err is not nil, *err is set to an error that
// wraps [ErrTornIndex].
func recoverFault(previous bool, err *error) {
	debug.SetPanicOnFault(previous)
	p := recover()
	if p == nil {
		return
	}
	if _, fault := p.(interface{ Addr() uintptr }); !fault {
		panic(p)
	}
	if err != nil {
		*err = fmt.Errorf("the -shm file was truncated: %w", ErrTornIndex)
	}
}
