//go:build !linux

package diskpace

import "os"

func stat(*os.File) (device uint64, size int64, ok bool) { return 0, 0, false }

func memoryLimit() int64 { return 0 }

func load(*os.File, int64, int64)  {}
func store(*os.File, int64, int64) {}
