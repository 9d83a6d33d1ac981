package volume

import (
	"testing"
)

func TestAbsentVolumeIsRecognized(t *testing.T) {
	const (
		root      = "1 0 8:1 / / rw\n"
		volume    = root + "2 1 8:2 / /srv/my\\040site rw\n"
		sandbox   = root + "3 1 8:1 /srv /srv rw\n4 3 8:1 /srv/my\\040site /srv/my\\040site rw\n"
		container = "1 0 0:50 / / rw\n"
		path      = "/srv/my site/app.db"
	)
	at := func(source string) string { return "2 1 " + source + " /srv/my\\040site rw\n" }
	for name, tt := range map[string]struct {
		before, after string
		absent        bool
	}{
		"unchanged":                       {volume, volume, false},
		"unmounted":                       {volume, root, true},
		"another device number":           {volume, root + at("8:3 /"), false},
		"hidden by a later mount":         {volume, volume + "5 1 8:3 / /srv rw\n", true},
		"a neighbor with a shorter name":  {root + "2 1 8:2 / /srv/my rw\n", root, false},
		"moved to its own volume":         {root + "2 1 8:2 / /srv rw\n", volume, false},
		"root is its own parent":          {volume, "1 1 0:2 / / rw\n" + at("8:2 /"), false},
		"no mount table":                  {volume, "", false},
		"subvolume":                       {"1 0 0:30 /@ / rw\n" + at("0:30 /@site"), "1 0 0:30 /@ / rw\n", true},
		"out of the sandbox":              {sandbox, "1 0 8:9 / / rw\n", false},
		"sandbox without the volume":      {volume, sandbox, true},
		"sandbox without a bound volume":  {root + at("8:2 /a"), sandbox, true},
		"volume mounted into the sandbox": {volume, sandbox + "5 4 8:2 / /srv/my\\040site rw\n", false},
		"container without -v":            {container + at("8:1 /data"), container, true},
		"container, new named volume":     {container + at("8:1 /v/a/_data"), container + at("8:1 /v/b/_data"), false},
		"container, late host volume":     {container + at("8:2 /"), container + at("8:1 /mnt"), true},
		"container, directory of it":      {container + at("8:2 /app"), container + at("8:1 /mnt/app"), true},
		"the same path on another disk":   {root + at("8:2 /srv/my\\040site"), root, true},
		"out of a container":              {container + at("8:1 /srv/my\\040site"), root, false},
	} {
		was := parse(tt.before).volumeOf(path)
		if got := parse(tt.after).lacks(was, path); got != tt.absent {
			t.Errorf("%s: absent = %v for %+v", name, got, was)
		}
	}
}
