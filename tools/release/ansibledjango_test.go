package main

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// The ways in which a release of the Django site differs from a working one, as commands in its directory.
const (
	importError     = "echo 'import misspelled' >>notes/views.py"
	failingHomePage = "sed -i 's/os.getcwd()/os.misspelled()/' notes/views.py"

	// requiredColumn is a migration after which the previous release cannot insert a note.
	requiredColumn = `echo '    author = models.TextField(default="")' >>notes/models.py; python3 manage.py makemigrations notes`
	// invalidSQL is a migration that fails.
	invalidSQL = `python3 manage.py makemigrations --empty --name invalid notes
		sed -i 's/operations = ./&migrations.RunSQL("DELETE FROM missing"),/' notes/migrations/*_invalid.py`
)

// djangoSite is an ansibleSite with the settings and commands of docs/django.md.
type djangoSite struct{ *ansibleSite }

// newDjangoSite generates the project on the controller, and adapts the playbook as a reader of both pages would.
func newDjangoSite(t *testing.T, files labFiles, localReads bool) djangoSite {
	const page = "docs/django.md"
	s := djangoSite{newAnsibleSite(t, files, localReads)}
	s.debianApp.name, s.notes = frameworks["Django"].app.name, frameworks["Django"].app.notes
	s.template = "/opt/app/v1"
	s.homePage = func() string { return "^/opt/app/" + s.release + " " }

	c := s.controller
	s.call(c, "useradd --system app; create")
	settings := s.template + "/mysite/settings.py"
	c.write(settings, c.read(settings)+"\n"+manual(t, page, "(?s)```python\n(DEBUG.*?)\n```"))
	c.do("cd " + s.template + "; rm db.sqlite3; python3 manage.py collectstatic --noinput; mkdir /srv/app") // for makemigrations

	worker := strings.Replace(manual(t, page, "--exec-primary '(.*?)'"), "db_worker", "qcluster", 1)
	playbook := strings.ReplaceAll(c.read("ansible.yml"), "/srv/app/app.db", manual(t, page, `--db app=(\S+)`))
	for key, command := range map[string]string{"exec": manual(t, page, "--exec '(.*?)'"), "exec-primary": "echo $HOME >/srv/app/home; " + worker} {
		playbook = regexp.MustCompile(" "+key+": .*").ReplaceAllLiteralString(playbook, " "+key+": "+command)
	}
	c.write("ansible.yml", playbook)
	return s
}

// create runs the playbook before any visitor has come, and then writes the first note.
func (s djangoSite) create() {
	s.run(s.build(workingRelease))
	s.primary().await("grep -x /home/app /srv/app/home") // the job worker runs, and has expanded the variable
	must(s.t, s.writeAndRead(s.logIn(s.hosts[0])))
}

func (s djangoSite) logIn(h *host) *visitor {
	v := s.newVisitor(h.address + ":80")
	must(s.t, s.client.logIn(v))
	return v
}

// brokenReleases lists defects, each with the cause that its failed deploy must print.
var brokenReleases = []struct{ defect, cause string }{
	{importError, "No module named 'misspelled'"},
	{failingHomePage, "status 500"},
	{invalidSQL, "no such table: missing"},
}

// deployBrokenReleases checks that each failure stays on the primary, ends within a minute, and prints its cause.
func (s djangoSite) deployBrokenReleases() {
	for _, c := range brokenReleases {
		release, hosts := s.build(c.defect), s.primaryFirst()
		s.whileReading(hosts[1:], func() {
			s.expectUntouched(hosts[1:], func() { s.runAndFail(release, c.cause+".*"+deployFailed, onlyDeploy) })
		})
		took := hosts[0].lastFailedDeploy()
		s.t.Logf("%s: the deploy failed after %v", c.cause, took)
		if took > time.Minute {
			s.t.Errorf("%s: the deploy took %v, want at most a minute", c.cause, took)
		}
		s.expectRelease()
		must(s.t, s.writeAndRead(s.logIn(hosts[0])))
	}
}

// lastFailedDeploy returns the duration of the host's last deploy, which must have failed. No second one restores the previous
// release, because that has kept serving.
func (h *host) lastFailedDeploy() time.Duration {
	events := h.do(`timeout 5 lsnode events --json --since 0 --types deploy | tail -n 2`) // the stream never ends
	var changes []string
	var times []time.Time
	for _, match := range regexp.MustCompile(`"time": *"(.*?)".*"change": *"(.*?)"`).FindAllStringSubmatch(events, -1) {
		at, err := time.Parse(time.RFC3339, match[1])
		must(h.lab.t, err)
		times = append(times, at)
		changes = append(changes, match[2])
	}
	if want := []string{"begun", "failed"}; !slices.Equal(changes, want) {
		h.lab.t.Fatalf("the last deploy events are %q, want %q", changes, want)
	}
	return times[1].Sub(times[0])
}

// whileReading reads the listed paths through each follower while deploy runs. That follower must serve every read.
func (s djangoSite) whileReading(followers []*host, deploy func()) {
	ctx, stop := context.WithCancel(s.t.Context())
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop()
	for _, h := range followers {
		v := s.logIn(h)
		readers.Go(func() {
			reads := 0
			for ; ctx.Err() == nil; time.Sleep(*thinkTime) {
				if err := s.readListedPaths(v, h); err != nil {
					s.t.Errorf("through %s, after %d reads: %v", h.name, reads, err)
					return
				}
				reads++
			}
			s.t.Logf("%s has served the listed paths %d times", h.name, reads)
		})
	}
	deploy()
}

func (s djangoSite) readListedPaths(v *visitor, h *host) error {
	if _, err := v.find("/", s.homePage()); err != nil {
		return err
	}
	if err := s.readNote(v, s.confirmed.list()[0]); err != nil {
		return err
	}
	return v.checkHeader("Lsnode-Node", h.name)
}

// repairFailedWrites deploys a release whose migration stays and breaks the previous release, and then the repair.
func (s djangoSite) repairFailedWrites() {
	v := s.logIn(s.primary())
	s.runAndFail(s.build(requiredColumn+"; "+failingHomePage), deployFailed, onlyDeploy)
	for i := range 3 {
		if err := s.client.write(v, fmt.Sprint("rejected", i), "text"); err == nil {
			s.t.Fatal("the previous release can write without the new column")
		}
	}
	s.awaitAlarm("failed-writes")
	s.run(s.build("cp ../" + fmt.Sprint("v", s.releases) + "/notes/migrations/*.py notes/migrations; " + requiredColumn))
	must(s.t, s.writeAndRead(v))
	s.awaitHealth()
}

// recoverAllHosts replaces all hosts, which again get no visitor until the playbook has succeeded.
func (s djangoSite) recoverAllHosts() {
	s.primary().do("lsnode sync app --archived")
	s.replace(slices.Clone(s.hosts)...)
	s.run(s.release)
	s.expectOriginalData()
}
