package main

import (
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// optionalInterfaces lists, by package, the interfaces of this module that product code may discover by type
// assertion. An anonymous interface has the name of its first method.
//
// A wrapper hides such methods without a compile error. So new code uses a function field in a configuration, or
// store.FindCapability for a store.
var optionalInterfaces = map[string][]string{
	// These inspect connections, errors and panics of the standard library.
	"internal/optional/proxy": {"CloseWrite", "NetConn"},
	"cluster/mux":             {"simulatedConn"},
	"internal/sys/rawio":      {"socket"},
	"internal/core/archiving": {"Unwrap"},

	"archive/store":        {"Unwrap"},
	"internal/sys/network": {"Network"}, // a context's value
}

func TestNoNewOptionalInterfaces(t *testing.T) {
	t.Parallel()
	sources := productSources(t)
	declared := map[string]bool{} // such as "httpapi.Backend"
	for dir, files := range sources {
		for _, spec := range nodesOf[*ast.TypeSpec](files) {
			if _, ok := spec.Type.(*ast.InterfaceType); ok {
				declared[path.Base(dir)+"."+spec.Name.Name] = true
			}
		}
	}
	found := map[string][]string{}
	for dir, files := range sources {
		for _, assertion := range nodesOf[*ast.TypeAssertExpr](files) {
			if name := interfaceName(assertion.Type, path.Base(dir), declared); name != "" {
				found[dir] = append(found[dir], name)
			}
		}
	}
	for _, dir := range slices.Sorted(maps.Keys(sources)) {
		got, want := slices.Compact(slices.Sorted(slices.Values(found[dir]))), slices.Sorted(slices.Values(optionalInterfaces[dir]))
		if !slices.Equal(got, want) {
			t.Errorf("%s discovers %v by type assertion, but optionalInterfaces lists %v", dir, got, want)
		}
	}
}

// interfaceName returns the name of a type that is used in package pkg, or "" unless the type is an anonymous or a
// declared interface.
func interfaceName(typ ast.Expr, pkg string, declared map[string]bool) string {
	switch typ := typ.(type) {
	case *ast.InterfaceType:
		for _, method := range typ.Methods.List {
			if len(method.Names) > 0 {
				return method.Names[0].Name
			}
		}
	case *ast.Ident:
		if declared[pkg+"."+typ.Name] {
			return typ.Name
		}
	case *ast.SelectorExpr:
		if other, ok := typ.X.(*ast.Ident); ok {
			return interfaceName(typ.Sel, other.Name, declared)
		}
	}
	return ""
}

// nodesOf returns the syntax nodes of type N in files.
func nodesOf[N ast.Node](files []*ast.File) (nodes []N) {
	for _, file := range files {
		for n := range ast.Preorder(file) {
			if n, ok := n.(N); ok {
				nodes = append(nodes, n)
			}
		}
	}
	return nodes
}

// productSources parses the product's Go files, without tests, and returns them by directory relative to the module.
func productSources(t *testing.T) map[string][]*ast.File {
	t.Helper()
	root := filepath.Join("..", "..")
	sources := map[string][]*ast.File{}
	for _, part := range []string{"archive", "cluster", "cmd", "internal", "node", "walstream"} {
		err := filepath.WalkDir(filepath.Join(root, part), func(name string, d fs.DirEntry, err error) error {
			if err != nil || d.IsDir() || !strings.HasSuffix(name, ".go") || strings.HasSuffix(name, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.SkipObjectResolution)
			dir := strings.TrimPrefix(filepath.Dir(name), root+"/")
			sources[dir] = append(sources[dir], file)
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
	}
	return sources
}
