package main

import (
	"context"
	"fmt"

	"github.com/compose-spec/compose-go/v2/cli"
)

// checkCompose loads and validates a Compose file as "docker compose" does, and prints the names of its
// services.
func checkCompose(path string) error {
	options, err := cli.NewProjectOptions([]string{path}, cli.WithName("check"), cli.WithOsEnv,
		cli.WithProfiles([]string{"*"}))
	if err != nil {
		return err
	}
	project, err := options.LoadProject(context.Background())
	if err != nil {
		return err
	}
	for _, name := range project.ServiceNames() {
		fmt.Println(name)
	}
	return nil
}
