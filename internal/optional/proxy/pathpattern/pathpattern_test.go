package pathpattern

import (
	"slices"
	"strings"
	"testing"
)

func TestStarMatchesAnyText(t *testing.T) {
	for pattern, want := range map[string][]string{
		"/":         {"/"},
		"/admin/*":  {"/admin/", "/admin/a/b"},
		"*.css":     {"/a/b.css", "/.css"},
		"/a*b*c":    {"/abc", "/axbxc", "/abbcc"},
		"*":         {"/", "/admin/", "/admin/a/b", "/a/b.css", "/.css", "/abc", "/axbxc", "/abbcc", "/ab"},
		"/ab*ab":    {},
		"/nowhere*": {},
	} {
		var got []string
		for _, path := range []string{"/", "/admin/", "/admin/a/b", "/a/b.css", "/.css", "/abc", "/axbxc", "/abbcc", "/ab"} {
			if Match(pattern, path) {
				got = append(got, path)
			}
		}
		if !slices.Equal(got, want) {
			t.Errorf("%s matches %v, want %v", pattern, got, want)
		}
	}
}

func TestWarningNamesOnlyReplicaPathsWithoutEffect(t *testing.T) {
	for _, tt := range []struct{ always, replica, want string }{
		{"*", "/,/articles/*", `"/,/articles/*"`},
		{"/*", "/,*.css", `"/,*.css"`},
		{"/admin/*", "/,/admin/help/*", `"/admin/help/*"`},
		{"/a", "/a", `"/a"`},
		{"/a/watch", "/a/*", ""},
		{"/a/*/edit", "/a/*", ""},
		{"*.php", "/a/*", ""},
		{"/a/*", "*.css", ""},
		{"*", "", ""},
	} {
		t.Run(tt.always+" over "+tt.replica, func(t *testing.T) {
			replica := strings.FieldsFunc(tt.replica, func(r rune) bool { return r == ',' })
			got := strings.Join(CanceledReplicaPaths([]string{tt.always}, replica), "\n")
			if (got == "") != (tt.want == "") || !strings.Contains(got, tt.want) {
				t.Errorf("the warning is %q, want one for the paths %q", got, tt.want)
			}
		})
	}
}
