package main

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path"
	"slices"
	"strings"
)

// apiLister lists exported names from source code alone. It compiles nothing and ignores build constraints, so
// the result is the same on every machine. In return, it sees types only as they are spelled, and omits types
// that are inferred.
type apiLister struct {
	tree     fs.FS
	packages map[string]*apiPackage // by directory
	lines    []string
	depths   map[string]int // how deeply each listed member is embedded
	usage    typeUsage
	err      error
}

type apiPackage struct {
	files   []*ast.File
	types   map[string][]apiType   // by name; build constraints allow several declarations
	methods map[string][]apiMethod // by the receiver's type name
}

type apiMethod struct {
	*ast.FuncDecl
	file *ast.File
}

type apiType struct {
	spec *ast.TypeSpec
	file *ast.File
}

// listAPI returns one sorted line for each exported name, field and method of the packages in dirs. It also returns
// the names that use a type which no other module can name.
func listAPI(tree fs.FS, dirs []string) (lines, unusable []string, err error) {
	l := &apiLister{tree: tree, packages: map[string]*apiPackage{}, depths: map[string]int{}, usage: newTypeUsage()}
	for _, dir := range dirs {
		for _, file := range l.load(dir).files {
			for _, decl := range file.Decls {
				l.declaration(apiSource{dir, file}, decl)
			}
		}
	}
	slices.Sort(l.lines)
	return slices.Compact(l.lines), l.usage.unusable(), l.err
}

func (l *apiLister) load(dir string) *apiPackage {
	if p := l.packages[dir]; p != nil {
		return p
	}
	p := &apiPackage{types: map[string][]apiType{}, methods: map[string][]apiMethod{}}
	l.packages[dir] = p
	names, err := fs.Glob(l.tree, dir+"/*.go")
	if len(names) == 0 {
		l.err = fmt.Errorf("no Go files in %s: %v", dir, err)
	}
	for _, name := range names {
		if strings.HasSuffix(name, "_test.go") {
			continue
		}
		text, err := fs.ReadFile(l.tree, name)
		var file *ast.File
		if err == nil {
			file, err = parser.ParseFile(token.NewFileSet(), name, text, parser.SkipObjectResolution)
		}
		if err != nil {
			l.err = err
			continue
		}
		p.files = append(p.files, file)
		ast.Inspect(file, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.TypeSpec:
				p.types[n.Name.Name] = append(p.types[n.Name.Name], apiType{n, file})
			case *ast.FuncDecl:
				if n.Recv != nil {
					_, receiver := typeName(n.Recv.List[0].Type)
					p.methods[receiver] = append(p.methods[receiver], apiMethod{n, file})
				}
				return false
			}
			return true
		})
	}
	return p
}

func (l *apiLister) add(owner, name, description string) {
	if token.IsExported(name) {
		l.lines = append(l.lines, strings.TrimSpace(owner+"."+name+" "+description))
	}
}

func (l *apiLister) declaration(src apiSource, decl ast.Decl) {
	dir := src.dir
	switch decl := decl.(type) {
	case *ast.FuncDecl:
		if decl.Recv == nil {
			l.add(dir, decl.Name.Name, "func"+typeParameters(decl.Type.TypeParams)+strings.TrimPrefix(typeText(decl.Type), "func"))
			l.usage.record(dir, decl.Name.Name, src, decl.Type)
		}
	case *ast.GenDecl:
		for _, spec := range decl.Specs {
			switch spec := spec.(type) {
			case *ast.ValueSpec:
				for _, name := range spec.Names {
					l.add(dir, name.Name, decl.Tok.String()+" "+typeText(spec.Type))
					l.usage.record(dir, name.Name, src, spec.Type)
				}
			case *ast.TypeSpec:
				if spec.Name.IsExported() {
					l.add(dir, spec.Name.Name, "type"+typeParameters(spec.TypeParams)+" "+typeKind(spec))
					l.usage.recordType(src, spec)
					l.members(dir+"."+spec.Name.Name, dir, spec.Name.Name, nil)
				}
			}
		}
	}
}

// members lists the fields and methods of the type dir.name as members of owner. It follows aliases and
// embedded types within the module. The types in outer are being listed already.
func (l *apiLister) members(owner, dir, name string, outer []string) {
	if slices.Contains(outer, dir+"."+name) {
		return
	}
	add := func(member, description string) {
		if depth, listed := l.depths[owner+"."+member]; listed && depth < len(outer) {
			return // shadowed
		}
		l.depths[owner+"."+member] = len(outer)
		l.add(owner, member, description)
	}
	p := l.load(dir)
	for _, m := range p.methods[name] {
		kind := "method "
		if _, pointer := m.Recv.List[0].Type.(*ast.StarExpr); pointer {
			kind = "pointer method "
		}
		add(m.Name.Name, kind+typeText(m.Type))
		l.usage.record(owner, m.Name.Name, apiSource{dir, m.file}, m.Type)
	}
	for _, t := range p.types[name] {
		var inner []ast.Expr
		kind, fields := "field ", &ast.FieldList{}
		switch e := t.spec.Type.(type) {
		case *ast.StructType:
			fields = e.Fields
		case *ast.InterfaceType:
			kind, fields = "required ", e.Methods
		default:
			if t.spec.Assign.IsValid() {
				inner = append(inner, e)
			}
		}
		for _, f := range fields.List {
			for _, n := range f.Names {
				add(n.Name, kind+typeText(f.Type))
				l.usage.record(owner, n.Name, apiSource{dir, t.file}, f.Type)
			}
			if len(f.Names) == 0 {
				_, embedded := typeName(f.Type)
				add(embedded, kind+"embedded "+typeText(f.Type))
				inner = append(inner, f.Type)
			}
		}
		for _, e := range inner {
			qualifier, target := typeName(e)
			if from, ours := importedDir(t.file, dir, qualifier); ours {
				l.members(owner, from, target, append(outer, dir+"."+name))
			}
		}
	}
}

// importedDir returns the directory of the package that qualifier names in file, which is in dir. It reports
// whether that package belongs to this module.
func importedDir(file *ast.File, dir, qualifier string) (string, bool) {
	for _, spec := range file.Imports {
		imported := strings.Trim(spec.Path.Value, `"`)
		if spec.Name == nil && path.Base(imported) == qualifier || spec.Name != nil && spec.Name.Name == qualifier {
			return strings.CutPrefix(imported, module)
		}
	}
	return dir, qualifier == ""
}

// typeName returns "q" and "T" for a type such as *q.T[int].
func typeName(e ast.Expr) (qualifier, name string) {
	name, _, _ = strings.Cut(strings.TrimPrefix(types.ExprString(e), "*"), "[")
	if qualifier, rest, qualified := strings.Cut(name, "."); qualified {
		return qualifier, rest
	}
	return "", name
}

func typeKind(spec *ast.TypeSpec) string {
	switch spec.Type.(type) {
	case *ast.StructType:
		return "struct"
	case *ast.InterfaceType:
		return "interface"
	}
	if spec.Assign.IsValid() {
		return "= " + typeText(spec.Type)
	}
	return typeText(spec.Type)
}

func typeParameters(list *ast.FieldList) string {
	if list == nil {
		return ""
	}
	text := types.ExprString(&ast.FuncType{Params: list})
	return "[" + text[len("func("):len(text)-1] + "]"
}

// typeText formats a type, which may be nil. It removes the names of parameters and results from e, because they
// are not part of the API.
func typeText(e ast.Expr) string {
	if e == nil {
		return ""
	}
	unname := func(list *ast.FieldList) {
		if list == nil {
			return
		}
		var unnamed []*ast.Field
		for _, f := range list.List {
			for range max(len(f.Names), 1) {
				unnamed = append(unnamed, &ast.Field{Type: f.Type})
			}
		}
		list.List = unnamed
	}
	ast.Inspect(e, func(n ast.Node) bool {
		if f, ok := n.(*ast.FuncType); ok {
			unname(f.Params)
			unname(f.Results)
		}
		return true
	})
	return types.ExprString(e)
}
