// Command deploycheck validates the files in deploy/ as strictly as the tools that consume them.
//
//	deploycheck kubernetes FILE   decodes each document into the type of its kind; unknown fields are errors
//	deploycheck compose FILE      loads the file as docker compose does; prints the services
//	deploycheck rules FILE        checks alerting rules as promtool does; prints the metrics they use
//	deploycheck expressions       checks one PromQL expression per line of stdin; prints the metrics
package main

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"

	"github.com/prometheus/common/model"
	"github.com/prometheus/prometheus/model/rulefmt"
	"github.com/prometheus/prometheus/promql/parser"
)

// quiet discards the rule parser's log output.
var quiet = slog.New(slog.DiscardHandler)

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	switch {
	case len(args) == 2 && args[0] == "kubernetes":
		return checkManifest(args[1])
	case len(args) == 2 && args[0] == "compose":
		return checkCompose(args[1])
	case len(args) == 2 && args[0] == "rules":
		return checkRules(args[1])
	case len(args) == 1 && args[0] == "expressions":
		return checkExpressions(os.Stdin)
	}
	return errors.New("usage: deploycheck kubernetes FILE | compose FILE | rules FILE | expressions <FILE")
}

func checkRules(path string) error {
	groups, errs := rulefmt.ParseFile(path, false, model.UTF8Validation, parser.NewParser(parser.Options{}), quiet)
	if len(errs) > 0 {
		return errors.Join(errs...)
	}
	var all []string
	for _, group := range groups.Groups {
		for _, rule := range group.Rules {
			names, err := metrics(rule.Expr)
			if err != nil {
				return err
			}
			all = append(all, names...)
		}
	}
	return show(all)
}

func checkExpressions(in io.Reader) error {
	var all []string
	for lines := bufio.NewScanner(in); lines.Scan(); {
		names, err := metrics(lines.Text())
		if err != nil {
			return err
		}
		all = append(all, names...)
	}
	return show(all)
}

// metrics returns the names of the metrics in an expression.
func metrics(expr string) (names []string, err error) {
	parsed, err := parser.NewParser(parser.Options{}).ParseExpr(expr)
	if err != nil {
		return nil, fmt.Errorf("parse %q: %w", expr, err)
	}
	parser.Inspect(parsed, func(node parser.Node, _ []parser.Node) error {
		if selector, ok := node.(*parser.VectorSelector); ok {
			for _, m := range selector.LabelMatchers {
				if m.Name == model.MetricNameLabel {
					names = append(names, m.Value)
				}
			}
		}
		return nil
	})
	return names, nil
}

func show(names []string) error {
	slices.Sort(names)
	for _, name := range slices.Compact(names) {
		if _, err := fmt.Println(name); err != nil {
			return err
		}
	}
	return nil
}
