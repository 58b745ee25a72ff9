package config

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// maxFile bounds one file, in bytes.
const maxFile = 32 << 20

// ReadDir reads every *.yaml and *.ics directly in a directory, hidden ones included but for what programs put beside a file, sorted by
// name. A directory that can't be read or has none is an error among the problems.
func ReadDir(dir string) ([]File, []saltpeter.Problem) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		hint := "the active configuration stays"
		if errors.Is(err, syscall.ENOTDIR) { // somebody wants one file checked
			hint = "name the directory: its files are read together"
		}
		return nil, []saltpeter.Problem{{File: dir, Level: LevelError, Message: fmt.Sprintf("read directory: %v", cause(err)), Hint: hint}}
	}
	var files []File
	var problems []saltpeter.Problem
	for _, e := range entries {
		name := e.Name()
		switch {
		case isRead(name):
			data, err := readFile(filepath.Join(dir, name))
			if err != nil {
				problems = append(problems, saltpeter.Problem{File: name, Level: LevelError, Message: fmt.Sprintf("read file: %v", cause(err))})
				continue
			}
			files = append(files, File{name, data})
		default:
			if p, ok := overlooked(dir, e); ok {
				problems = append(problems, p)
			}
		}
	}
	if !slices.ContainsFunc(files, func(f File) bool { return !isICal(f.Name) }) && count(problems, LevelError) == 0 {
		problems = append(problems, saltpeter.Problem{File: dir, Level: LevelError, Message: "contains no *.yaml file",
			Hint: "add a job, such as hello.yaml, or saltpeter_config: {} for no jobs; until then the active configuration stays"})
	}
	return files, problems
}

// otherEnding are endings that files get by mistake: renamed copies (.bak, ~) are left out on purpose.
var otherEnding = regexp.MustCompile(`(?i)^([^.].*)\.(?:ya?ml(?:\.txt)?)$`)

// overlooked warns of what looks as if it were to be read, and is not.
func overlooked(dir string, e os.DirEntry) (saltpeter.Problem, bool) {
	p := saltpeter.Problem{File: e.Name(), Level: LevelWarning, Message: "is not read: only *.yaml is"}
	if m := otherEnding.FindStringSubmatch(e.Name()); m != nil && !e.IsDir() {
		p.Hint = "rename it to " + m[1] + ".yaml"
		return p, true
	}
	if e.Type().IsRegular() {
		return p, false
	}
	names := filesBelow(dir, e.Name())
	if len(names) == 0 {
		return p, false
	}
	p.Message = "is not read, and neither are the files in it: " + strings.Join(names, ", ")
	p.Hint = "move the files up: subdirectories are not read; use group to organize jobs"
	return p, true
}

const (
	// maxBelow is how many entries of a subfolder are looked at, every two seconds: somebody may keep a whole disk there.
	maxBelow = 5000
	// maxNamed is how many files one warning names.
	maxNamed = 100
)

// filesBelow names the YAML files in a subfolder, however deep.
func filesBelow(dir, folder string) []string {
	top, err := os.Stat(dir)
	if err != nil {
		return nil
	}
	s := subfolders{dir: dir, left: maxBelow}
	s.walk(folder, []os.FileInfo{top})
	if n := len(s.files); n > maxNamed || n > 0 && s.left < 0 {
		s.files = append(s.files[:min(n, maxNamed)], "and others")
	}
	return s.files
}

type subfolders struct {
	dir   string
	files []string
	left  int // entries that may still be looked at
}

// walk reports whether a path is a folder that can be read. Hidden ones are none of ours: checkouts and Kubernetes keep theirs there. A link that leads back
// to a folder above it is not followed.
func (s *subfolders) walk(name string, above []os.FileInfo) bool {
	path := filepath.Join(s.dir, name)
	info, err := os.Stat(path)
	if err != nil || !info.IsDir() || strings.HasPrefix(filepath.Base(name), ".") || slices.ContainsFunc(above, func(a os.FileInfo) bool { return os.SameFile(a, info) }) {
		return false
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return false // not ours to read
	}
	for _, e := range entries {
		if s.left--; s.left < 0 {
			break
		}
		inner := filepath.Join(name, e.Name())
		switch {
		case !e.Type().IsRegular() && s.walk(inner, append(slices.Clip(above), info)):
		case !strings.HasPrefix(e.Name(), ".") && (isRead(e.Name()) || otherEnding.MatchString(e.Name())):
			s.files = append(s.files, inner)
		}
	}
	return true
}

// isRead reports whether a file is read by its name: it ends in .yaml or .ics, and is neither a lock of Emacs (.#a.yaml, a link to nowhere) nor what macOS
// keeps beside a file (._a.yaml).
func isRead(name string) bool {
	base := strings.TrimSuffix(strings.TrimSuffix(name, ".yaml"), iCalEnding)
	return base != "" && base != name && !strings.HasPrefix(name, ".#") && !strings.HasPrefix(name, "._")
}

// readFile reads a regular file of bounded size; reading a pipe would never end.
func readFile(path string) ([]byte, error) {
	info, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if !info.Mode().IsRegular() {
		return nil, fmt.Errorf("not a regular file")
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	data, err := io.ReadAll(io.LimitReader(f, maxFile+1))
	if err == nil && len(data) > maxFile {
		err = fmt.Errorf("more than %s", units.ShowSize(maxFile))
	}
	return data, err
}
