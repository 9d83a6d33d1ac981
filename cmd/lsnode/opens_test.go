package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// allowedCallers lists the packages that may call each function that opens, creates or releases a database
// file, or writes to it without SQLite. Within a node that is mainly dbfile, which knows whether the file
// is a replica, may be written, and has been quarantined; package database creates replicas.
// archive/livecopy maintains replicas outside any node. walstream implements these functions and is exempt.
var allowedCallers = map[string][]string{
	// archiving opens a file to reject a fenced one as a new cluster's initial state
	"sqlitedb.Open":               {"node/internal/database/dbfile", "archive/livecopy", "node/internal/archiving"},
	"sqlitefile.NewWriter":        {"node/internal/database/dbfile"},
	"apply.Open":                  {"node/internal/database/dbfile", "archive/livecopy"},
	"apply.Create":                {"node/internal/database"},
	"apply.CreateWith":            {"node/internal/database", "archive/livecopy"},
	"apply.CreatePlaceholder":     {"node/internal/database/dbfile"},
	"apply.CreatePlaceholderLike": {"node/internal/database/dbfile", "archive/livecopy"},
	// catalog removes its placeholders if the node has not become a member
	"apply.RemovePlaceholder": {"node/internal/database/dbfile", "node/internal/database/catalog"},
	"apply.Release":           {"node/cli", "archive/livecopy"},
}

// forbiddenCalls returns the restricted functions that file uses although its directory, dir, is not
// allowed to.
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
	root, err := filepath.Abs(filepath.Join("..", ".."))
	if err != nil {
		t.Fatal(err)
	}
	parse := func(path string, src any) *ast.File {
		file, err := parser.ParseFile(token.NewFileSet(), path, src, 0)
		if err != nil {
			t.Fatal(err)
		}
		return file
	}
	const bad = "package node\nfunc f() { sqlitefile.NewWriter(x) }"
	if got := forbiddenCalls("node", parse("bad.go", bad)); len(got) != 1 || len(forbiddenCalls("node/internal/database/dbfile", parse("bad.go", bad))) != 0 {
		t.Errorf("a write past SQLite in package node: %v", got)
	}
	for _, part := range []string{"cmd", "node", "cluster", "archive"} {
		err := filepath.WalkDir(filepath.Join(root, part), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			dir, err := filepath.Rel(root, filepath.Dir(path))
			for _, name := range forbiddenCalls(filepath.ToSlash(dir), parse(path, nil)) {
				t.Errorf("%s calls %s: have node/internal/database do it", path, name)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
