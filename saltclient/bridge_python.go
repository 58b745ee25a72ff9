package saltclient

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/internal/sys/bounded"
)

// saltOnedirPath is where Salt's official ("onedir") packages install their bundled Python.
const saltOnedirPath = "/opt/saltstack/salt"

// ErrNoSalt is returned when no Python interpreter on this host has Salt installed.
var ErrNoSalt = errors.New("no Python with Salt was found")

// FindPython returns the Python interpreter that has Salt installed. It tries the interpreters of salt-master and
// salt-call in PATH, and then the one in Salt's official packages. The error lists everything that was tried.
func FindPython(ctx context.Context) (string, error) {
	var tried []string
	for _, candidate := range pythonCandidates(os.Getenv("PATH")) {
		err := checkSaltImport(ctx, candidate.path)
		if err == nil {
			return candidate.path, nil
		}
		tried = append(tried, fmt.Sprintf("%s (%s): %v", candidate.path, candidate.source, err))
	}
	if len(tried) == 0 {
		tried = append(tried, "no salt-master, salt-call or "+saltOnedirPath+" here")
	}
	return "", fmt.Errorf("%w: is Salt's master on this host? tried: %s", ErrNoSalt, strings.Join(tried, "; "))
}

// pythonCandidate is the path of an interpreter, with a description of how it was found.
type pythonCandidate struct{ path, source string }

// pythonCandidates returns the interpreters that may have Salt installed, most likely first. searchPath is a list of
// directories in the format of the PATH variable.
func pythonCandidates(searchPath string) []pythonCandidate {
	var candidates []pythonCandidate
	seen := make(map[string]bool)
	add := func(python, source string) {
		if isExecutableFile(python) && !seen[python] {
			seen[python] = true
			candidates = append(candidates, pythonCandidate{python, source})
		}
	}

	// Find Salt's programs, and derive the interpreter from each one.
	dirs := append(filepath.SplitList(searchPath), "/usr/bin", "/usr/local/bin", saltOnedirPath)
	for _, program := range []string{"salt-master", "salt-call"} {
		for _, dir := range dirs {
			file, err := filepath.EvalSymlinks(filepath.Join(dir, program))
			if err != nil || !filepath.IsAbs(file) {
				continue
			}
			if python := shebangPython(file, searchPath); python != "" {
				add(python, file)
			}
			// In Salt's official packages, the programs are shell scripts next to the directory that contains Python.
			for _, python := range []string{"bin/python3", "python3", "python"} {
				add(filepath.Join(filepath.Dir(file), python), "beside "+file)
			}
		}
	}
	add(saltOnedirPath+"/bin/python3", "Salt's packages")
	return candidates
}

func isExecutableFile(file string) bool {
	info, err := os.Stat(file)
	return err == nil && !info.IsDir() && info.Mode()&0o111 != 0
}

// shebangPython returns the Python interpreter named in the "#!" line of file, or "" if there is none.
func shebangPython(file, searchPath string) string {
	f, err := os.Open(file)
	if err != nil {
		return ""
	}
	defer f.Close()
	line, err := bufio.NewReaderSize(f, 512).ReadSlice('\n')
	if err != nil || !strings.HasPrefix(string(line), "#!") {
		return ""
	}

	// Skip env and its flags, as in "#!/usr/bin/env -S python3".
	words := strings.Fields(string(line[len("#!"):]))
	for len(words) > 0 && (filepath.Base(words[0]) == "env" || strings.HasPrefix(words[0], "-")) {
		words = words[1:]
	}
	if len(words) == 0 || !strings.HasPrefix(filepath.Base(words[0]), "python") {
		return ""
	}
	return findProgram(words[0], searchPath)
}

// findProgram returns the absolute path of a program, or "" if it is not found. A relative name is looked up in the
// absolute directories of searchPath.
func findProgram(name, searchPath string) string {
	if filepath.IsAbs(name) {
		return name
	}
	for _, dir := range filepath.SplitList(searchPath) {
		file := filepath.Join(dir, name)
		if !filepath.IsAbs(file) {
			continue
		}
		if _, err := os.Stat(file); err == nil {
			return file
		}
	}
	return ""
}

// checkSaltImport returns an error if the given Python interpreter can't import Salt.
func checkSaltImport(ctx context.Context, python string) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	cmd := exec.CommandContext(ctx, python, "-c", "import salt.version")
	cmd.Env = bridgeEnvironment(os.Environ())
	cmd.Dir = "/"
	out, err := bounded.CombinedOutput(cmd)
	if err == nil {
		return nil
	}

	// The last line of a Python traceback names the error.
	lines := strings.Split(strings.TrimSpace(string(out)), "\n")
	return fmt.Errorf("%w: %s", err, lines[len(lines)-1])
}
