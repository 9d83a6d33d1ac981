package main

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/lsnode/lsnode/testcluster"
)

// commandRepeats is how often a short command runs in one round, whose result is the median.
const commandRepeats = 15

// commands compares the CPU time of the commands that probes and scripts run often with that of one request by curl. As on
// a packaged server, the commands read a configuration file whose keys mostly belong to the node.
func (b *bench) commands(ctx context.Context) error {
	if err := requireTool("curl"); err != nil {
		return err
	}
	// With this timing, the first node stays primary on a busy machine, and idle work adds little noise.
	c, err := b.startCluster(ctx, "cluster", testcluster.Options{Args: []string{"--timing", "wan"}})
	if err != nil {
		return err
	}
	defer c.Close()
	n, config := c.Nodes[0], b.partPath("lsnode.yml")
	text := fmt.Sprintf("name: %s\ndata-dir: %q\ndb: %q\nlisten: %s\npeers: [%s]\nexec-supervise: true\n",
		n.Name, n.DataDir, n.Databases[0], n.Listen, c.Nodes[1].Listen)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		return err
	}
	meter := b.newCPUMeter(c)
	lsnode := func(prints string, args ...string) cpuContender {
		argv := append(append([]string{b.binary}, args...), "--config", config)
		return cpuContender{name: "lsnode " + args[0], cost: b.repeated(ctx, meter, prints, argv...), most: 2}
	}
	// The baseline does not include the node's work for curl.
	curl := b.repeated(ctx, cpuMeter{}, "", "curl", "-fsS", "--noproxy", "*", "http://"+n.HTTP+"/readyz")
	return b.compareCPU(cpuContender{name: "curl", cost: curl},
		lsnode("ready", "health"), lsnode(c.Nodes[2].Name, "status"), lsnode("lsb1-", "sync", testcluster.DatabaseName))
}

// repeated returns a function that measures a short command, whose output must contain the text prints.
func (b *bench) repeated(ctx context.Context, meter cpuMeter, prints string, argv ...string) func() (float64, error) {
	command := invocation{argv: argv, stdout: b.partPath("output")}
	return func() (float64, error) {
		var costs []float64
		for range commandRepeats {
			cost, err := meter.run(ctx, command)
			if err != nil {
				return 0, err
			}
			if out := read(command.stdout); !strings.Contains(out, prints) {
				return 0, fmt.Errorf("check the output: %q lacks %q", out, prints)
			}
			costs = append(costs, cost)
		}
		return median(costs), nil
	}
}
