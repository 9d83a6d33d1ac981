package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"slices"
	"testing"
)

// allowedCallers maps each restricted function to the packages that may call it. A function is restricted if
// it opens, creates or releases a database file, or writes to one without SQLite.
//
// Within a node, the main caller is package dbfile, which tracks whether a file is a replica, may be written,
// or has been quarantined. Package database creates replicas, release makes them writable, and archive/livecopy
// maintains replicas outside any node. The packages under walstream implement these functions and are exempt.
var allowedCallers = map[string][]string{
	// The "archiving" package may call sqlitedb.Open too. Before it bootstraps a cluster from a file, it must
	// check that the file is not another cluster's replica.
	"sqlitedb.Open":               {"internal/core/database/dbfile", "archive/livecopy", "internal/core/archiving", "internal/core/database/release"},
	"sqlitefile.NewWriter":        {"internal/core/database/dbfile", "internal/core/database/release"},
	"apply.Open":                  {"internal/core/database/dbfile", "archive/livecopy"},
	"apply.Create":                {"internal/core/database"},
	"apply.CreateWith":            {"internal/core/database", "archive/livecopy"},
	"apply.CreatePlaceholder":     {"internal/core/database/dbfile"},
	"apply.CreatePlaceholderLike": {"internal/core/database/dbfile", "archive/livecopy"},
	"apply.RemovePlaceholder":     {"internal/core/database/dbfile"},
	"apply.Release":               {"internal/core/database/dbfile", "internal/core/database/release", "archive/livecopy"},
}

// forbiddenCalls returns the names of the functions that a Go source file uses in violation of the
// allowedCallers table. The dir argument is the file's directory.
func forbiddenCalls(dir string, file *ast.File) (wrong []string) {
	ast.Inspect(file, func(n ast.Node) bool {
		call, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		if pkg, ok := call.X.(*ast.Ident); ok {
			name := pkg.Name + "." + call.Sel.Name
			if may, known := allowedCallers[name]; known && !slices.Contains(may, dir) && !within(dir, "walstream") {
				wrong = append(wrong, name)
			}
		}
		return true
	})
	return wrong
}

func TestOnePackageOpensDatabases(t *testing.T) {
	t.Parallel()
	parse := func(path string, src any) *ast.File {
		file, err := parser.ParseFile(token.NewFileSet(), path, src, 0)
		if err != nil {
			t.Fatal(err)
		}
		return file
	}
	const bad = "package node\nfunc f() { sqlitefile.NewWriter(x) }"
	if got := forbiddenCalls("node", parse("bad.go", bad)); len(got) != 1 || len(forbiddenCalls("internal/core/database/dbfile", parse("bad.go", bad))) != 0 {
		t.Errorf("a write past SQLite in package node: %v", got)
	}
	for dir, files := range productSources(t) {
		for _, file := range files {
			for _, name := range forbiddenCalls(dir, file) {
				t.Errorf("%s calls %s: have package dbfile do it", dir, name)
			}
		}
	}
}
