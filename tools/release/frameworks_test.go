package main

import (
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
)

const (
	cronFile      = "/etc/cron.d/app"
	taskMarker    = "/tmp/task-started"
	hasTaskResult = curl + "--connect-to ::localhost " + siteURL + "/finished | grep -qw task"
)

// framework describes a page of the manual, and the minimal application with which the test follows it. The
// applications are in testdata/server/applications/frameworks, where site.sh describes their routes.
type framework struct {
	app         debianApp
	page        string
	substitutes []string // pairs of a text in the page's commands and its replacement
	scheduled   bool     // whether the page has a line for cron
	php         bool     // whether nginx and php-fpm serve the application
	staticFile  string   // a path that the page's settings make every host serve, if any

	edit func(*frameworkSite, *host) // makes the page's changes to the application's code, if any
}

var frameworks = map[string]framework{
	"Rails": {
		app: debianApp{
			name: "frameworks/rails", packages: []string{"ruby-rails", "puma", "ruby-sqlite3", "ruby-delayed-job-active-record"},
			port: "3000", databases: []string{"app", "queue", "cache", "cable"}, notes: "SELECT name FROM notes",
			files: "--exclude master.key /opt/app", // the exported file must supply the key
		},
		page: "docs/rails.md",
		substitutes: []string{
			"bin/rails console", "bin/rails runner run_task",
			"bundle exec puma", "puma", // Debian's gems need no Gemfile
			"--proxy :80", "--proxy-hold 55s --proxy :80", // a deploy boots Rails twice, which is slow on a busy machine
		},
		edit: func(_ *frameworkSite, h *host) {
			h.do("sed -i 's,storage/,/srv/app/,' /opt/app/v1/config/database.yml")
		},
	},
	"Laravel": {
		app: debianApp{
			name: "frameworks/laravel", packages: []string{"nginx", "php-fpm", "php-sqlite3", "php-laravel-framework", "cron"},
			port: "80", databases: []string{"app"}, files: "/opt/app " + cronFile + " " + nginxSite, notes: "SELECT name FROM notes",
		},
		page: "docs/laravel.md", substitutes: []string{"tinker", "task"}, scheduled: true, php: true,
	},
	"Django": {
		app: debianApp{
			name: "frameworks/django", packages: []string{"gunicorn", "python3-django", "python3-django-q", "python3-whitenoise"},
			port: "3000", databases: []string{"app"}, files: "/opt/app " + cronFile, notes: "SELECT name FROM notes_note",
		},
		page: "docs/django.md", substitutes: []string{"db_worker", "qcluster", "createsuperuser", "task", "clearsessions", "task"},
		scheduled: true, staticFile: "/static/admin/css/base.css",
		edit: func(s *frameworkSite, h *host) { s.appendBlock(h, "/opt/app/v1/mysite/settings.py", "python", "DEBUG") },
	},
	"Node.js": {
		app: debianApp{
			name: "frameworks/nodejs", packages: []string{"nodejs", "node-sqlite3"},
			port: "3000", databases: []string{"app"}, files: "/opt/app " + cronFile, notes: "SELECT name FROM notes",
		},
		page: "docs/nodejs.md", scheduled: true,
		edit: func(s *frameworkSite, h *host) {
			h.do("sed -i 's,app.db," + manual(s.t, s.page, `new Database\('(.*?)'`) + ",' /opt/app/v1/db.js")
			s.appendBlock(h, "/opt/app/v1/worker.js", "js", "let stopping")
		},
	},
}

// frameworkClient uses any of the frameworks' applications.
type frameworkClient struct{}

func (frameworkClient) logIn(v *visitor) error {
	_, err := v.send(http.MethodPost, "/login", "", "")
	return err
}

func (c frameworkClient) write(v *visitor, note, text string) error {
	_, err := v.send(http.MethodPost, c.path(note), "text/plain", text)
	return err
}

func (frameworkClient) path(note string) string { return "/articles/" + note }

// frameworkSite is a deployment that follows a framework's page.
type frameworkSite struct {
	*deployment
	framework
}

// An application on each framework follows that framework's page, from one server through backups, failover and reads
// on every host to a deploy with a migration. Users write and read through every host meanwhile.
//
// No switchover or deploy fails a request. No crash of the primary ends a session, or loses a confirmed write or its
// job. Scheduled tasks and people's commands run only on the primary.
func TestServersFrameworks(t *testing.T) {
	var packages []string
	for _, f := range frameworks {
		packages = append(packages, f.app.packages...)
	}
	slices.Sort(packages)
	files := prepareLabs(t, packages...)
	t.Parallel()
	for name, f := range frameworks {
		t.Run(name, func(t *testing.T) {
			f.app.service, f.app.client = "site", frameworkClient{}
			s := &frameworkSite{deployment: newDeployment(t, files, f.app), framework: f}
			s.growToThree()
			s.cutPrimaryPower()
			s.serveReads()
			s.deploy()
			s.killPrimaryNode()
			s.expectFinishedJobs()
			s.expectCompleteRestore()
			s.expectColdCacheWorks()
			s.expectTasksOnPrimary()
		})
	}
}

// steps returns the commands of a section of the framework's page.
func (s *frameworkSite) steps(section string, count int) []string {
	return filledBlocks(s.t, s.page, section, count, append([]string{"APPSERVICE", s.service}, s.substitutes...)...)
}

// block returns the page's code block that has the given language and start.
func (s *frameworkSite) block(language, start string) string {
	return manual(s.t, s.page, "(?s)```"+language+"\n("+regexp.QuoteMeta(start)+".*?)\n```")
}

func (s *frameworkSite) appendBlock(h *host, path, language, start string) {
	h.write(path, h.read(path)+"\n"+s.block(language, start))
}

// growToThree follows the page to the end of "Fail over", and makes each new host the primary.
func (s *frameworkSite) growToThree() {
	first := s.hosts[0]
	if s.edit != nil {
		s.edit(s, first)
	}
	first.do(s.steps("Prepare the application", 1)[0])
	eventually(s.t, func() error { return s.client.logIn(s.newVisitor(first.address + ":" + s.port)) })
	first.do(s.steps("Back up", 1)[0])
	first.do(s.steps("Fail over", 1)[0])
	if s.scheduled {
		s.schedule(first)
	}
	if s.php {
		s.configureNginx(s.innerBlock())
		s.addHosts(s.joinBehindNginx)
	} else {
		s.addHosts(s.join)
	}
	s.awaitHealth()
	s.expectOriginalData()
	for _, h := range s.hosts[1:] {
		s.drill(h)
	}
}

func (s *frameworkSite) drill(h *host) {
	s.underLoad("drill of "+h.name, nil, func() { h.do("lsnode drill --yes --switchover --to " + h.name) })
}

// innerBlock returns the server block of docs/nginx.md for php-fpm, with the changes from the framework's page.
func (s *frameworkSite) innerBlock() string {
	inner := manual(s.t, nginxPage, "(?s)## php-fpm.*?```nginx\n(.*?)```")
	inner = regexp.MustCompile(`root .*`).ReplaceAllLiteralString(inner, s.block("nginx", "root"))
	return regexp.MustCompile(`include .*\n`).ReplaceAllStringFunc(inner, func(include string) string {
		return include + s.block("nginx", "fastcgi_param") + "\n"
	})
}

// schedule installs the page's line for cron, but runs it every minute.
func (s *frameworkSite) schedule(h *host) {
	line := strings.NewReplacer(s.substitutes...).Replace(s.block("crontab", ""))
	h.write(cronFile, "* * * * * "+strings.SplitN(line, " ", 6)[5])
}

func (s *frameworkSite) serveReads() {
	count := 1
	if s.php {
		count++ // the sessions move to cookies first
	}
	for _, step := range s.steps("Serve reads on every host", count) {
		for _, h := range slices.Backward(s.primaryFirst()) {
			h.do(step)
			s.awaitHealth()
		}
	}
	s.localReads = true
	s.expectOriginalData()
	s.drill(s.primaryFirst()[1])
}

func (s *frameworkSite) deploy() {
	s.expectRelease(`^/opt/app/v1 .*text$`)
	for _, h := range s.hosts {
		s.call(h, "upgrade")
	}
	s.underLoad("deploy", nil, func() {
		for _, h := range s.primaryFirst() {
			h.do(s.steps("Deploy", 1)[0])
		}
	})
	s.expectRelease(`^/opt/app/v2 .*text author$`)
}

// expectRelease checks the home page of each host's own application, which shows its directory and its schema.
func (s *frameworkSite) expectRelease(pattern string) {
	for _, h := range s.hosts {
		eventually(s.t, func() error {
			v := s.newVisitor(h.address + ":80")
			if s.staticFile != "" {
				if _, err := v.get(s.staticFile); err != nil {
					return err
				}
			}
			if _, err := v.find("/", pattern); err != nil {
				return err
			}
			return v.checkHeader("Lsnode-Node", h.name)
		})
	}
}

// expectFinishedJobs waits until the job of every confirmed note has run.
func (s *frameworkSite) expectFinishedJobs() {
	v := s.newVisitor(s.hosts[0].address + ":80")
	eventually(s.t, func() error {
		finished, err := v.get("/finished")
		if err != nil {
			return err
		}
		missing := slices.DeleteFunc(s.confirmed.list(), func(note string) bool { return strings.Contains(finished, note) })
		if len(missing) > 0 {
			return fmt.Errorf("the jobs of %d confirmed notes have not run, such as that of %s", len(missing), missing[0])
		}
		return nil
	})
}

// expectColdCacheWorks requests a listed page through each host. Its entry is missing from the cache in the database.
func (s *frameworkSite) expectColdCacheWorks() {
	for _, h := range s.hosts {
		key := "keyof" + h.name
		if _, err := s.newVisitor(h.address+":80").find("/articles/cached/"+key, "^"+key+"$"); err != nil {
			s.t.Errorf("through %s: %v", h.name, err)
		}
	}
}

// expectTasksOnPrimary runs the page's command for people on each host, and waits for cron.
func (s *frameworkSite) expectTasksOnPrimary() {
	hosts := s.primaryFirst()
	primary, followers := hosts[0], hosts[1:]
	for _, h := range hosts {
		h.do("rm -f " + taskMarker)
	}
	if s.scheduled {
		primary.await("test -e " + taskMarker + " && " + hasTaskResult)
	}
	command := s.steps("Jobs and commands", 1)[0]
	primary.do("rm -f " + taskMarker + "; " + command + "; test -e " + taskMarker + "; " + hasTaskResult)
	for _, h := range followers {
		if out, err := h.try(command); err == nil || !strings.Contains(out, primary.name) {
			s.t.Errorf("on %s, the command must fail and name %s; it printed %q, with the error %v", h.name, primary.name, out, err)
		}
		h.do("test ! -e " + taskMarker)
	}
}
