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

// opens says which packages may open, make or release a database's file, or write to it past
// SQLite. In a node only node/internal/database/dbfile does, which knows whether the file is the copy, may
// be written to, and was kept, and node/internal/database makes copies; walstream has what that is made of.
// archive/livecopy keeps its copies where no node does.
var opens = map[string][]string{
	"sqlitedb.Open":        {"node/internal/database/dbfile", "archive/livecopy", "node/internal/archiving"}, // node/internal/archiving: to refuse a fenced file that a cluster is to begin with
	"sqlitefile.NewWriter": {"node/internal/database/dbfile"},
	"apply.Open":           {"node/internal/database/dbfile", "archive/livecopy"},
	"apply.Create":         {"node/internal/database"},
	"apply.CreateWith":     {"node/internal/database", "archive/livecopy"},
	"apply.Hold":           {"node/internal/database/dbfile"},
	"apply.HoldLike":       {"node/internal/database/dbfile", "archive/livecopy"},
	"apply.GiveBack":       {"node/internal/database/dbfile", "node/internal/database/catalog"}, // node/internal/database/catalog: when it has not become a member
	"apply.Release":        {"node/cli", "archive/livecopy"},
}

// opened returns the calls in a file that its directory may not make.
func opened(dir string, file *ast.File) (wrong []string) {
	ast.Inspect(file, func(n ast.Node) bool {
		call, ok := n.(*ast.SelectorExpr)
		if !ok {
			return true
		}
		if pkg, ok := call.X.(*ast.Ident); ok {
			name := pkg.Name + "." + call.Sel.Name
			if may, known := opens[name]; known && !slices.Contains(may, dir) && !below(dir, "walstream") {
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
	if got := opened("node", parse("bad.go", bad)); len(got) != 1 || len(opened("node/internal/database/dbfile", parse("bad.go", bad))) != 0 {
		t.Errorf("a write past SQLite in package node: %v", got)
	}
	for _, part := range []string{"cmd", "node", "cluster", "archive"} {
		err := filepath.WalkDir(filepath.Join(root, part), func(path string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			dir, err := filepath.Rel(root, filepath.Dir(path))
			for _, name := range opened(filepath.ToSlash(dir), parse(path, nil)) {
				t.Errorf("%s calls %s: have node/internal/database do it", path, name)
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
}
