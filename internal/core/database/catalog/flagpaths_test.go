package catalog

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lsnode/lsnode/node/config"
	"github.com/lsnode/lsnode/testcluster/testenv"
)

// Each case starts a node several times, with the given flags. The node has commits of app and queue. The directory has
// the files main.db and other.db, and link, which leads to main.db. With "move", main.db is renamed to app.db before the
// start, and a new file takes its path. A database's state describes the file of its flag in the previous run.
func TestRenamedFilesAreRemembered(t *testing.T) {
	for name, c := range map[string]struct {
		starts []string
		want   string
	}{
		"new name":              {[]string{"app=main.db", "live=main.db"}, "app>live"},
		"restart":               {[]string{"app=main.db", "live=main.db", "live=main.db"}, "app>live"},
		"through a link":        {[]string{"app=link", "live=main.db"}, "app>live"},
		"flag removed first":    {[]string{"app=main.db", "", "live=main.db"}, "app>live"},
		"moved afterwards":      {[]string{"app=main.db", "live=main.db", "live=other.db"}, "app>live"},
		"renamed twice":         {[]string{"app=main.db", "queue=main.db", "live=main.db"}, "app>live queue>live"},
		"found in --db-dir":     {[]string{"app=main.db", "db-dir"}, "app>main"},
		"old name has a flag":   {[]string{"app=main.db", "live=main.db", "live=main.db app=other.db"}, ""},
		"back to the old name":  {[]string{"app=main.db", "live=main.db", "app=main.db"}, ""},
		"file has moved":        {[]string{"app=main.db", "move db-dir live=main.db", "db-dir live=main.db"}, ""},
		"file moves later":      {[]string{"app=main.db", "", "move db-dir live=main.db"}, ""},
		"file is a copy":        {[]string{"app=main.db", "move live=main.db"}, "app>live"},
		"replica is missing":    {[]string{"app=main.db", "follower move live=main.db"}, ""},
		"follower's file":       {[]string{"app=main.db", "follower", "follower live=main.db"}, "app>live"},
		"corrected wrong name":  {[]string{"typo=main.db", "app=main.db"}, ""},
		"flag removed":          {[]string{"app=main.db queue=other.db", "app=main.db"}, ""},
		"another file":          {[]string{"app=main.db", "live=other.db"}, ""},
		"name registered again": {[]string{"app=main.db", "live=main.db unregister-and-register", "live=main.db"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			dir, dataDir := t.TempDir(), t.TempDir()
			touch(t, filepath.Join(dir, "main.db"))
			touch(t, filepath.Join(dir, "other.db"))
			testenv.Must(t, os.Symlink("main.db", filepath.Join(dir, "link")))
			var r *Registry
			recorded := map[string]os.FileInfo{}
			hasRecordOf := func(name, path string) bool {
				file, _ := os.Stat(path)
				return os.SameFile(file, recorded[name])
			}
			for _, flags := range c.starts {
				cfg := config.Config{DataDir: dataDir}
				for flag := range strings.FieldsSeq(flags) {
					if name, file, ok := strings.Cut(flag, "="); ok {
						cfg.Databases = append(cfg.Databases, config.Database{Name: name, Path: filepath.Join(dir, file)})
					} else if flag == "db-dir" {
						cfg.DBDir = dir
					} else if flag == "move" {
						testenv.Must(t, os.Rename(filepath.Join(dir, "main.db"), filepath.Join(dir, "app.db")))
						touch(t, filepath.Join(dir, "main.db"))
					}
				}
				r = registryAt(t, cfg)
				mustScan(t, r)
				testenv.Must(t, r.rememberPaths([]string{"app", "queue"}, hasRecordOf, !strings.Contains(flags, "follower")))
				clear(recorded)
				for _, db := range cfg.Databases {
					recorded[db.Name], _ = os.Stat(db.Path)
				}
				if strings.Contains(flags, "unregister-and-register") {
					testenv.Must(t, r.Detach("app"))
					testenv.Must(t, r.Reattach("app"))
				}
			}
			var got []string
			for _, file := range r.renamed(func(string) bool { return true }) {
				got = append(got, file.Old+">"+file.New)
			}
			if got := strings.Join(got, " "); got != c.want {
				t.Errorf("renamed = %q, want %q", got, c.want)
			}
		})
	}
}
