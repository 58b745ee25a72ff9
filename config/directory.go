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

// maxFileSize is the maximum size of a configuration file, in bytes.
const maxFileSize = 32 << 20

// ReadDir reads the *.yaml and *.ics files in dir, sorted by name. It reads hidden files too, but skips subdirectories,
// Emacs lock files and macOS metadata files. If dir is unreadable or has no YAML file, the returned problems include an
// error.
func ReadDir(dir string) ([]File, []saltpeter.Problem) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		hint := "the active configuration stays"
		if errors.Is(err, syscall.ENOTDIR) { // the user passed a file instead of a directory
			hint = "pass the directory instead: all its files are read together"
		}
		return nil, []saltpeter.Problem{
			{
				File:    dir,
				Level:   LevelError,
				Message: fmt.Sprintf("read directory: %v", stripPathFromError(err)),
				Hint:    hint,
			},
		}
	}
	var files []File
	var problems []saltpeter.Problem
	for _, entry := range entries {
		name := entry.Name()
		switch {
		case isConfigFile(name):
			data, err := readFile(filepath.Join(dir, name))
			if err != nil {
				problems = append(problems, saltpeter.Problem{
					File: name, Level: LevelError, Message: fmt.Sprintf("read file: %v", stripPathFromError(err)),
				})
				continue
			}
			files = append(files, File{name, data})
		default:
			if p, ok := ignoredEntryWarning(dir, entry); ok {
				problems = append(problems, p)
			}
		}
	}
	if !slices.ContainsFunc(files, func(f File) bool { return !isICalFileName(f.Name) }) &&
		countProblemsAtLevel(problems, LevelError) == 0 {
		problems = append(problems, saltpeter.Problem{
			File:    dir,
			Level:   LevelError,
			Message: "contains no *.yaml file",
			Hint: "add a job, such as hello.yaml, or saltpeter_config: {} for no jobs; " +
				"until then the active configuration stays",
		})
	}
	return files, problems
}

// wrongExtensionPattern matches YAML files with a mistaken extension, such as .yml or .yaml.txt. It deliberately does
// not match backup copies (.bak, ~).
var wrongExtensionPattern = regexp.MustCompile(`(?i)^([^.].*)\.(?:ya?ml(?:\.txt)?)$`)

// ignoredEntryWarning returns a warning and true if a directory entry looks like configuration but is not read. That
// applies to files with a wrong extension and to subdirectories that contain YAML files.
func ignoredEntryWarning(dir string, entry os.DirEntry) (saltpeter.Problem, bool) {
	p := saltpeter.Problem{
		File: entry.Name(), Level: LevelWarning, Message: "is not read: only *.yaml and *.ics files are",
	}
	if m := wrongExtensionPattern.FindStringSubmatch(entry.Name()); m != nil && !entry.IsDir() {
		p.Hint = "rename it to " + m[1] + ".yaml"
		return p, true
	}
	if entry.Type().IsRegular() {
		return p, false
	}
	names := listConfigFilesUnder(dir, entry.Name())
	if len(names) == 0 {
		return p, false
	}
	p.Message = "is not read, and neither are the files in it: " + strings.Join(names, ", ")
	p.Hint = "move the files up: subdirectories are not read; use group to organize jobs"
	return p, true
}

const (
	// maxScannedEntries is the maximum number of entries scanned under one subdirectory. The scan runs every two
	// seconds, and the subdirectory may be huge.
	maxScannedEntries = 5000
	// maxFilesInWarning is the maximum number of files that one warning lists.
	maxFilesInWarning = 100
)

// listConfigFilesUnder returns the paths of the configuration files in subdir, at any depth. If the list is truncated,
// its last item is the text "and others".
func listConfigFilesUnder(dir, subdir string) []string {
	dirInfo, err := os.Stat(dir)
	if err != nil {
		return nil
	}
	s := subdirScanner{dir: dir, remaining: maxScannedEntries}
	s.walk(subdir, []os.FileInfo{dirInfo})
	if n := len(s.files); n > maxFilesInWarning || (n > 0 && s.remaining < 0) {
		s.files = append(s.files[:min(n, maxFilesInWarning)], "and others")
	}
	return s.files
}

// subdirScanner collects the configuration files in a subdirectory, so that a warning can list them.
type subdirScanner struct {
	dir       string
	files     []string
	remaining int // number of entries that may still be scanned
}

// walk collects the configuration files under relativePath, and reports whether that path is a readable directory. It
// skips hidden directories, which belong to version control or Kubernetes. It also skips symlinks that loop back to a
// parent directory.
func (s *subdirScanner) walk(relativePath string, ancestors []os.FileInfo) bool {
	path := filepath.Join(s.dir, relativePath)
	info, err := os.Stat(path)
	if err != nil || !info.IsDir() || strings.HasPrefix(filepath.Base(relativePath), ".") {
		return false
	}
	if slices.ContainsFunc(ancestors, func(ancestor os.FileInfo) bool { return os.SameFile(ancestor, info) }) {
		return false
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return false // ignore unreadable directories
	}
	for _, entry := range entries {
		s.remaining--
		if s.remaining < 0 {
			break
		}
		child := filepath.Join(relativePath, entry.Name())
		if !entry.Type().IsRegular() && s.walk(child, append(slices.Clip(ancestors), info)) {
			continue
		}
		if strings.HasPrefix(entry.Name(), ".") {
			continue
		}
		if isConfigFile(entry.Name()) || wrongExtensionPattern.MatchString(entry.Name()) {
			s.files = append(s.files, child)
		}
	}
	return true
}

// isConfigFile reports whether a file with this name is part of the configuration. The name must end in .yaml or .ics.
// Emacs lock files (.#a.yaml, a dangling symlink) and macOS metadata files (._a.yaml) are excluded.
func isConfigFile(name string) bool {
	base := strings.TrimSuffix(strings.TrimSuffix(name, ".yaml"), iCalExtension)
	return base != "" && base != name && !strings.HasPrefix(name, ".#") && !strings.HasPrefix(name, "._")
}

// readFile reads a file of up to maxFileSize bytes. It accepts only regular files, because reading a pipe could block
// forever.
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
	data, err := io.ReadAll(io.LimitReader(f, maxFileSize+1))
	if err == nil && len(data) > maxFileSize {
		err = fmt.Errorf("more than %s", units.FormatSize(maxFileSize))
	}
	return data, err
}
