package engine

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// names returns the sorted, distinct rows of a single-column query.
func (c *client) names(sql string) []string {
	c.t.Helper()
	all := strings.Split(c.run(sql), "\n")
	slices.Sort(all)
	return slices.Compact(all)
}

// TestPragmas checks that every pragma outside the allowlists is denied, including those that an SQLite
// upgrade adds.
func TestPragmas(t *testing.T) {
	c := newClient(t)
	readable, set := []string{}, []string{}
	for _, name := range c.names("SELECT name FROM pragma_pragma_list") {
		c.baton = ""
		if got := c.run("PRAGMA " + name); !strings.HasPrefix(got, "SQLITE_AUTH") {
			readable = append(readable, name)
		}
		if got := c.run("PRAGMA " + name + " = 1"); !strings.HasPrefix(got, "SQLITE_AUTH") {
			set = append(set, name)
		}
	}
	informational := strings.Fields(`collation_list compile_options data_version database_list foreign_key_check foreign_key_list freelist_count function_list
		index_info index_list index_xinfo integrity_check module_list page_count pragma_list quick_check shrink_memory table_info table_list table_xinfo`)
	sets := strings.Fields(`analysis_limit application_id automatic_index busy_timeout cache_size cache_spill case_sensitive_like cell_size_check
		checkpoint_fullfsync defer_foreign_keys foreign_keys full_column_names fullfsync ignore_check_constraints journal_size_limit legacy_alter_table mmap_size query_only
		read_uncommitted recursive_triggers reverse_unordered_selects secure_delete short_column_names synchronous temp_store threads trusted_schema user_version`)
	reads := append(strings.Fields("auto_vacuum encoding journal_mode max_page_count page_size schema_version"), sets...)
	for _, tt := range []struct {
		what      string
		got, want []string
	}{{"told", readable, append(reads, informational...)}, {"set", set, append(sets, informational...)}} {
		slices.Sort(tt.want)
		if !slices.Equal(tt.got, tt.want) {
			t.Errorf("pragmas that are %s: %v, want %v", tt.what, tt.got, tt.want)
		}
	}
}

// TestFunctions fails if an SQLite upgrade adds a function, so that it is reviewed before clients can call
// it.
func TestFunctions(t *testing.T) {
	known := strings.Fields(`-> ->> abs acos acosh asin asinh atan atan2 atanh avg bm25 ceil ceiling changes char coalesce concat concat_ws cos cosh count cume_dist
		current_date current_time current_timestamp date datetime degrees dense_rank exp first_value floor format fts3_tokenizer fts5 fts5_decode fts5_get_locale
		fts5_insttoken fts5_locale fts5_source_id glob group_concat hex highlight if ifnull iif instr json json_array json_array_insert json_array_length json_error_position json_extract
		json_group_array json_group_object json_insert json_object json_patch json_pretty json_quote json_remove json_replace json_set json_type json_valid
		jsonb jsonb_array jsonb_array_insert jsonb_extract jsonb_group_array jsonb_group_object jsonb_insert jsonb_object jsonb_patch jsonb_remove jsonb_replace jsonb_set
		lag last_insert_rowid last_value lead length like likelihood likely ln load_extension log log10 log2 lower ltrim match matchinfo max min mod nth_value ntile nullif
		octet_length offsets optimize percent_rank pi pow power printf quote radians random randomblob rank replace round row_number rtreecheck rtreedepth rtreenode rtrim
		sign sin sinh snippet soundex sqlite_compileoption_get sqlite_compileoption_used sqlite_log sqlite_source_id sqlite_version sqrt strftime string_agg subtype substr
		substring subtype sum tan tanh time timediff total total_changes trim trunc typeof unhex unicode unistr unistr_quote unixepoch unlikely upper zeroblob julianday`)
	c := newClient(t)
	for _, name := range c.names("SELECT name FROM pragma_function_list") {
		if !slices.Contains(known, name) {
			t.Errorf("SQLite has a function %s: if it only computes add it here, else to the functions with effects in authorize.c", name)
		}
	}
}

// Statements that would access other files or change storage settings fail, and create no file.
func TestOtherFiles(t *testing.T) {
	c := newClient(t)
	dir := t.TempDir()
	other := filepath.Join(dir, "other.db")
	for _, sql := range []string{
		"ATTACH '" + other + "' AS other", "ATTACH ':memory:' AS other", "VACUUM", "VACUUM INTO '" + other + "'", "DETACH main",
		"SELECT load_extension('" + other + "')", "PRAGMA temp_store_directory = '" + dir + "'", "PRAGMA journal_mode = DELETE", "PRAGMA locking_mode = EXCLUSIVE",
		"PRAGMA writable_schema = ON", "UPDATE sqlite_schema SET sql = 'x'", "PRAGMA wal_checkpoint(TRUNCATE)", "PRAGMA wal_autocheckpoint = 1",
		"CREATE VIRTUAL TABLE x USING csv(filename='/etc/passwd')", "SELECT fts3_tokenizer('simple', x'00')", "SELECT writefile('" + other + "', 'x')", "SELECT readfile('/etc/passwd')",
		"PRAGMA data_store_directory", "PRAGMA hard_heap_limit = 1", "SELECT * FROM pragma_wal_checkpoint",
	} {
		if got := c.run(sql); !strings.HasPrefix(got, "SQLITE_") {
			t.Errorf("%s: %q", sql, got)
		}
	}
	if left, err := os.ReadDir(dir); err != nil || len(left) > 0 {
		t.Errorf("files were made: %v, %v", left, err)
	}
	c.want("2", "SELECT count(*) FROM t")
}
