package apply

import "os"

// Hold is the former name of [CreatePlaceholder].
//
// Deprecated: Use [CreatePlaceholder].
func Hold(path string, mode os.FileMode) error { return CreatePlaceholder(path, mode) }

// HoldLike is the former name of [CreatePlaceholderLike].
//
// Deprecated: Use [CreatePlaceholderLike].
func HoldLike(path string, old os.FileInfo) error { return CreatePlaceholderLike(path, old) }

// Held is the former name of [IsPlaceholder].
//
// Deprecated: Use [IsPlaceholder].
func Held(path string) bool { return IsPlaceholder(path) }

// GiveBack is the former name of [RemovePlaceholder].
//
// Deprecated: Use [RemovePlaceholder].
func GiveBack(path string) error { return RemovePlaceholder(path) }
