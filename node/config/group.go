package config

import (
	"fmt"
	"os/user"
	"strconv"
)

// groupID returns the ID of a group given by name or number, or zero if group is empty.
func groupID(group string) (int, error) {
	if group == "" {
		return 0, nil
	}
	if id, err := strconv.Atoi(group); err == nil {
		return id, nil
	}
	g, err := user.LookupGroup(group)
	if err != nil {
		return 0, fmt.Errorf("look up --file-group: %w", err)
	}
	return strconv.Atoi(g.Gid)
}
