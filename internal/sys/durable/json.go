package durable

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
)

// WriteJSON writes v as JSON with [WriteFile]. The output is indented, because operators read these files
// when troubleshooting.
func WriteJSON(path string, v any, perm fs.FileMode) error {
	data, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return WriteFile(path, append(data, '\n'), perm)
}

// ReadJSON decodes a file written by [WriteJSON] into v. The file's "version" field must equal version. If
// the file does not exist, ReadJSON leaves v unchanged and returns nil.
func ReadJSON(path string, version int, v any) error {
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	var head struct {
		Version int `json:"version"`
	}
	// Check the version first, because other fields may have different types in another format version.
	if err := json.Unmarshal(text, &head); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	if head.Version < version {
		return fmt.Errorf("read %s: format version is %d or missing, expected %d; the file may be damaged", path,
			head.Version, version)
	}
	if head.Version > version {
		return fmt.Errorf("read %s: written by a newer lsnode (format version %d, supported up to %d); upgrade this node", path,
			head.Version, version)
	}
	if err := json.Unmarshal(text, v); err != nil {
		return fmt.Errorf("read %s: %w", path, err)
	}
	return nil
}
