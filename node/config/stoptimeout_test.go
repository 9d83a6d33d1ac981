package config

import (
	"testing"
	"time"
)

func TestOnlyTheDefaultStopTimeoutHasALongVariant(t *testing.T) {
	for given, want := range map[time.Duration][2]time.Duration{
		0:               {5 * time.Second, 30 * time.Second},
		5 * time.Second: {5 * time.Second, 5 * time.Second},
		time.Minute:     {time.Minute, time.Minute},
	} {
		c, err := Config{Name: "n1", DataDir: "d", ExecStopTimeout: given}.WithDefaults()
		if err != nil {
			t.Fatal(err)
		}
		if got := [2]time.Duration{c.StopTimeout(), c.LongStopTimeout()}; got != want {
			t.Errorf("with --exec-stop-timeout %v, the timeouts are %v, want %v", given, got, want)
		}
	}
}
