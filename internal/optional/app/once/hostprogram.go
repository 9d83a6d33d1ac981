package once

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/lsnode/lsnode/internal/sys/lazyregexp"
)

// interpreterName matches the programs that only run other files, with an optional version.
var interpreterName = lazyregexp.New(`^(env|(ba|da|z)?sh|sqlite|python|pypy|uv|poetry|pipenv|ruby|bundle|rake|` +
	`node|nodejs|npm|npx|pnpm|yarn|bun|deno|php|composer|perl|java|dotnet)[0-9.]*$`)

// isHostProgram reports whether path is an interpreter outside the release in dir, or a launcher that a package
// manager has installed. Any other program may contain the application's migrations, wherever it is.
func isHostProgram(dir, path string) bool {
	target, err := filepath.EvalSymlinks(path)
	if err != nil || !isProgram(target) {
		return false
	}
	bin, name := filepath.Split(path)
	_, err = os.Stat(filepath.Join(bin, "..", "pyvenv.cfg"))
	inVirtualEnv := err == nil && filepath.Base(bin) == "bin"
	if interpreterName.MatchString(name) {
		return inVirtualEnv || !strings.HasPrefix(target, dir+"/")
	}
	installed := inVirtualEnv || bin == "/usr/bin/" || bin == "/bin/" ||
		strings.HasSuffix(bin, "/node_modules/.bin/") && strings.Contains(target, "/node_modules/")
	return installed && filepath.Ext(name) == "" && isScript(target)
}

// isOutsideProgram reports whether path is a program that is not part of the release in dir.
func isOutsideProgram(dir, path string) bool {
	target, err := filepath.EvalSymlinks(path)
	return err == nil && isProgram(target) && !strings.HasPrefix(target, strings.TrimSuffix(dir, "/")+"/")
}

func isProgram(path string) bool {
	st, err := os.Stat(path)
	return err == nil && st.Mode().IsRegular() && st.Mode()&0o111 != 0
}

func isScript(path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	var head [2]byte
	_, err = f.ReadAt(head[:], 0)
	return err == nil && string(head[:]) == "#!"
}
