package app

import (
	"syscall"
	"testing"
	"time"

	"github.com/lsnode/lsnode/internal/optional/proxy"
	"github.com/lsnode/lsnode/node/api"
)

func TestHostReportsATakenPortAndAnExpiringFile(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	file := func(lifetime, left time.Duration) *api.Certificate {
		return &api.Certificate{Name: "/site.pem", NotBefore: now.Add(left - lifetime), NotAfter: now.Add(left)}
	}
	for name, c := range map[string]struct {
		port     proxy.PortState
		file     *api.Certificate
		problems int
	}{
		"no HTTPS":                {},
		"taken port":              {port: proxy.PortState{Err: syscall.EADDRINUSE}, problems: 1},
		"a month of a year":       {file: file(365*day, 30*day)},
		"13 days of a year":       {file: file(365*day, 13*day), problems: 1},
		"a third of six days":     {file: file(6*day, 2*day)},
		"a sixth of six days":     {file: file(6*day, day), problems: 1},
		"an expired certificate ": {file: file(6*day, -day), problems: 1},
	} {
		var f Findings
		f.httpsOnHost(c.port, c.file, now)
		if len(f.Problems) != c.problems || c.problems > 0 && f.Problems[0].Code != api.CodeHTTPS {
			t.Errorf("%s: problems = %+v, want %d with the code https", name, f.Problems, c.problems)
		}
	}
}
