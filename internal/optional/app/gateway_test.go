package app

import (
	"testing"
	"time"
)

func TestBadGatewayNeedsSeveralWritesOver30Seconds(t *testing.T) {
	type response struct {
		second int
		epoch  uint64
		status int
	}
	down := []response{{0, 2, 502}, {1, 2, 502}, {30, 2, 502}}
	for name, tt := range map[string]struct {
		responses []response
		second    int
		epoch     uint64
		want      bool
	}{
		"three writes":             {down, 30, 2, true},
		"almost expired":           {down, 329, 2, true},
		"expired":                  {down, 330, 2, false},
		"no longer primary":        {down, 31, 0, false},
		"primary again":            {down, 31, 4, false},
		"a failure in a new term":  {append(down, response{31, 4, 502}), 31, 4, false},
		"a failure after expiry":   {append(down, response{330, 2, 502}), 330, 2, false},
		"another status":           {append(down, response{31, 2, 500}), 31, 2, false},
		"a scanner's request":      {append(down, response{31, 2, 404}), 31, 2, true},
		"a scanner in between":     {[]response{{0, 2, 502}, {1, 2, 502}, {2, 2, 405}, {30, 2, 502}}, 30, 2, true},
		"only client errors since": {append(down, response{300, 2, 403}), 330, 2, false},
		"an earlier term's status": {append(down, response{31, 1, 200}), 31, 2, true},
		"a restart":                {[]response{{0, 2, 502}, {1, 2, 502}, {29, 2, 502}}, 60, 2, false},
		"two writes":               {[]response{{0, 2, 502}, {60, 2, 502}}, 60, 2, false},
		"one broken page":          {[]response{{0, 2, 502}, {1, 2, 502}, {2, 2, 302}, {40, 2, 502}}, 40, 2, false},
	} {
		t.Run(name, func(t *testing.T) {
			var g badGateway
			start := time.Now()
			at := func(second int) time.Time { return start.Add(time.Duration(second) * time.Second) }
			for _, r := range tt.responses {
				before := g.failing(r.epoch, at(r.second))
				began := g.record(r.epoch, r.status, at(r.second))
				if want := !before && g.failing(r.epoch, at(r.second)); began != want {
					t.Errorf("record(%v) = %t, want %t", r, began, want)
				}
			}
			if got := g.failing(tt.epoch, at(tt.second)); got != tt.want {
				t.Errorf("failing() = %t, want %t", got, tt.want)
			}
		})
	}
}
