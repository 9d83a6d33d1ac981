package main

import (
	"go/ast"
	"go/token"
	"slices"
	"strings"
	"testing"
	"testing/fstest"
)

// apiSource is a source file and its package's directory.
type apiSource struct {
	dir  string
	file *ast.File
}

// typeUsage finds the exported names that use internal types. Types are identified as "directory.Name".
type typeUsage struct {
	internal map[string][]string // by exported name, the internal types that it uses
	aliased  map[string]bool     // the internal types that have an exported alias
}

func newTypeUsage() typeUsage { return typeUsage{map[string][]string{}, map[string]bool{}} }

// record notes the type of owner.name, which may be nil.
func (u typeUsage) record(owner, name string, src apiSource, e ast.Expr) {
	if e != nil && token.IsExported(name) {
		u.internal[owner+"."+name] = append(u.internal[owner+"."+name], src.internalTypes(e)...)
	}
}

// recordType notes an exported type. The members of a struct or an interface are recorded separately.
func (u typeUsage) recordType(src apiSource, spec *ast.TypeSpec) {
	switch spec.Type.(type) {
	case *ast.StructType, *ast.InterfaceType:
	case *ast.SelectorExpr:
		for _, target := range src.internalTypes(spec.Type) {
			u.aliased[target] = u.aliased[target] || spec.Assign.IsValid()
		}
	default:
		u.record(src.dir, spec.Name.Name, src, spec.Type)
	}
}

// unusable returns the sorted names that use an internal type without an alias.
func (u typeUsage) unusable() (names []string) {
	for name, used := range u.internal {
		if slices.ContainsFunc(used, func(t string) bool { return !u.aliased[t] }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// internalTypes returns the exported types of internal packages in a type expression.
func (src apiSource) internalTypes(e ast.Expr) (found []string) {
	ast.Inspect(e, func(n ast.Node) bool {
		switch n := n.(type) {
		case *ast.Field:
			found = append(found, src.internalTypes(n.Type)...)
		case *ast.SelectorExpr, *ast.Ident:
			qualifier, name := typeName(n.(ast.Expr))
			dir, ours := importedDir(src.file, src.dir, qualifier)
			if ours && token.IsExported(name) && slices.Contains(strings.Split(dir, "/"), "internal") {
				found = append(found, dir+"."+name)
			}
		default:
			return true
		}
		return false
	})
	return found
}

func TestNamesWithInternalTypesAreUnusable(t *testing.T) {
	_, got, err := listAPI(fstest.MapFS{
		"p/p.go": {Data: []byte(`package p
			import "` + module + `p/internal/q"
			type Alias = q.Aliased
			func Usable(Name q.Aliased) Alias
			func Callback(func(q.Hidden))
			func unexported(q.Hidden)
			var V []q.Hidden
			type Func func() q.Hidden
			type S struct { F *q.Hidden; f q.Hidden }
			func (S) M(map[string]q.Hidden)`)},
		"p/internal/q/q.go": {Data: []byte("package q\ntype Hidden int\ntype Aliased struct{ X int; Y Hidden }")},
	}, []string{"p"})
	if want := []string{"p.Alias.Y", "p.Callback", "p.Func", "p.S.F", "p.S.M", "p.V"}; err != nil || !slices.Equal(got, want) {
		t.Errorf("got %q, %v\nwant %q", got, err, want)
	}
}
