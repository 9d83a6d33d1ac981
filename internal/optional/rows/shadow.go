package rows

import (
	"strings"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// shadowSuffixes maps each known virtual table module to a pattern for the name suffixes of its shadow tables.
// These are the tables in which a virtual table stores its content. A nil entry means that the module has no
// shadow tables.
var shadowSuffixes = map[string]*lazyregexp.Regexp{
	"fts3":      lazyregexp.New(`^(content|segments|segdir|stat)$`),
	"fts4":      lazyregexp.New(`^(content|segments|segdir|docsize|stat)$`),
	"fts5":      lazyregexp.New(`^(data|idx|content|docsize|config)$`),
	"rtree":     rtreeSuffixes,
	"rtree_i32": rtreeSuffixes,
	"geopoly":   rtreeSuffixes,
	"spellfix1": lazyregexp.New(`^vocab$`),
	// vec0 is the module of the sqlite-vec extension.
	"vec0": lazyregexp.New(`^(info|chunks|rowids|auxiliary|(vector_chunks|metadatachunks|metadatatext)\d\d)$`),

	"fts3tokenize": nil, "fts4aux": nil, "fts5vocab": nil, "dbstat": nil, "csv": nil, "zipfile": nil,
}

var rtreeSuffixes = lazyregexp.New(`^(node|parent|rowid)$`)

// IsShadowTable reports whether table may be a shadow table of the virtual table with the given name and
// CREATE statement. Only the virtual table's module may write a shadow table. For an unknown module, every
// name that starts with the virtual table's name and "_" counts.
func IsShadowTable(virtual, sql, table string) bool {
	shadow, _ := shadowTable(virtual, sql, table)
	return shadow
}

// isShadowTable reports whether table certainly stores the content of a virtual table. Change data capture
// omits such tables, so isShadowTable returns false when in doubt.
func (s *schema) isShadowTable(table string) bool {
	if !strings.Contains(table, "_") {
		return false
	}
	for _, o := range s.objects {
		if !o.virtual() {
			continue
		}
		if shadow, certain := shadowTable(o.name, o.sql, table); shadow && certain {
			return true
		}
	}
	return false
}

// shadowTable reports whether table may be a shadow table of the given virtual table. The second result is
// false if the virtual table's module is unknown, which makes the answer a guess.
func shadowTable(virtual, sql, table string) (shadow, certain bool) {
	suffix, ok := strings.CutPrefix(Fold(table), Fold(virtual)+"_")
	if !ok {
		return false, true
	}
	module, options := parseVirtualTable(sql)
	suffixes, known := shadowSuffixes[module]
	if !known {
		return true, false
	}
	return suffixes != nil && suffixes.MatchString(suffix) && !optionOmits(module, options, suffix), true
}

// optionOmits reports whether a full-text table's options keep SQLite from creating the shadow table with the
// given name suffix. For example, a full-text table "docs" with external content has no shadow table
// "docs_content". A table named "docs_content" then belongs to the application.
func optionOmits(module string, options map[string]string, suffix string) bool {
	_, external := options["content"]
	switch module + " " + suffix {
	case "fts4 content":
		return external
	case "fts4 docsize":
		return options["matchinfo"] == "fts3"
	case "fts5 content":
		return external && (options["content"] != "" || options["contentless_unindexed"] != "1")
	case "fts5 docsize":
		return options["columnsize"] == "0"
	}
	return false
}

// parseVirtualTable returns the module of a CREATE VIRTUAL TABLE statement and its arguments of the form
// name=value, all in lower case. The module is empty if the statement cannot be parsed.
func parseVirtualTable(sql string) (module string, options map[string]string) {
	all, _ := tokens(sql)
	for len(all) > 0 && !all[0].Is("USING") {
		all = all[1:]
	}
	if len(all) < 2 {
		return "", nil
	}
	options = map[string]string{}
	arguments, _, _ := inner(all[2:])
	for _, argument := range split(arguments) {
		if len(argument) < 2 || argument[1].Text != "=" {
			continue
		}
		value := ""
		if len(argument) > 2 {
			value = argument[2].Value()
		}
		options[Fold(argument[0].Value())] = Fold(value)
	}
	return Fold(all[1].Value()), options
}
