package sqldriver

import "testing"

func TestIsReadOnly(t *testing.T) {
	for query, want := range map[string]bool{
		"SELECT\nx FROM t": true,
		"select*from t;":   true,
		"VALUES(1)":        true,
		"-- name: List\n/* a; */ SELECT ';DELETE'; -- end":  true,
		"WITH a AS (SELECT replace(x, 1, 2) FROM t) SELECT": true,
		"PRAGMA user_version":                               true,
		"PRAGMA main.table_info('t')":                       true,
		"PRAGMA busy_timeout = 5000":                        true,
		"PRAGMA journal_mode=WAL":                           true,
		"PRAGMA user_version = 3":                           false,
		"pragma main.application_id(3)":                     false,
		"PRAGMA incremental_vacuum":                         false,
		"PRAGMA \"optimize\";":                              false,
		"SELECT 1; DELETE FROM t RETURNING x":               false,
		"WITH a AS (SELECT 1) REPLACE INTO t SELECT 1":      false,
		"/* SELECT */ INSERT INTO t VALUES(1) RETURNING x":  false,
	} {
		if got := isReadOnly(query); got != want {
			t.Errorf("isReadOnly(%q) = %v", query, got)
		}
	}
}
