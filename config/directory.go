package config

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// maxFileSize is the maximum size of a configuration file, in bytes.
const maxFileSize = 32 << 20

// ReadDir reads the *.yaml and *.ics files in dir, and returns them sorted by name. It includes hidden files, but not
// subdirectories, Emacs lock files or macOS metadata files.
//
// The returned problems include an error if dir is unreadable or has no YAML file.
func ReadDir(dir string) ([]File, []model.Diagnostic) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		hint := "the active configuration stays"
		if errors.Is(err, syscall.ENOTDIR) { // the user passed a file instead of a directory
			hint = "pass the directory instead: all its files are read together"
		}
		message := fmt.Sprintf("read directory: %v", stripPathFromError(err))
		return nil, []model.Diagnostic{{File: dir, Level: LevelError, Message: message, Hint: hint}}
	}

	var files []File
	var problems []model.Diagnostic
	for _, entry := range entries {
		name := entry.Name()
		if !isConfigFile(name) {
			if warning, ok := ignoredEntryWarning(dir, entry); ok {
				problems = append(problems, warning)
			}
			continue
		}
		data, err := readFile(filepath.Join(dir, name))
		if err != nil {
			message := fmt.Sprintf("read file: %v", stripPathFromError(err))
			problems = append(problems, model.Diagnostic{File: name, Level: LevelError, Message: message})
			continue
		}
		files = append(files, File{Name: name, Data: data})
	}

	hasYAMLFile := slices.ContainsFunc(files, func(f File) bool { return !isICalFileName(f.Name) })
	if !hasYAMLFile && countDiagnosticsAtLevel(problems, LevelError) == 0 {
		problems = append(problems, model.Diagnostic{
			File:    dir,
			Level:   LevelError,
			Message: "contains no *.yaml file",
			Hint: "add a job, such as hello.yaml, or saltpeter_config: {} for no jobs; " +
				"until then the active configuration stays",
		})
	}
	return files, problems
}

// IsReadWithDirectory reports whether [Load] reads the file at path as a part of its directory's configuration. It
// ignores a file with another extension, and a hidden file that seems to belong to another tool.
func IsReadWithDirectory(path string) bool {
	name := filepath.Base(path)
	if !strings.HasPrefix(name, ".") {
		return isConfigFile(name)
	}
	data, _ := readFile(path) // LoadFile reports the error
	return isConfigFile(name) && len(Parse([]File{{Name: name, Data: data}}).UsedFiles) > 0
}

// LoadFile is like [Load] and [Result.CheckWithoutCluster], but reads only the YAML file at path, whatever its name.
func LoadFile(path string) *Result {
	data, err := readFile(path)
	if err != nil {
		problem := model.Diagnostic{File: path, Level: LevelError, Message: stripPathFromError(err).Error()}
		return new(parseCache).load(nil, []model.Diagnostic{problem})
	}

	result := Parse([]File{{Name: "jobs.yaml", Data: data}}).CheckWithoutCluster()
	if warning, found := wrongExtensionWarning(filepath.Base(path)); found {
		warning.Level = LevelError // the file would be checked, but never run
		result.AddDiagnostic(warning)
	}
	for i := range result.Diagnostics {
		result.Diagnostics[i].File = path
	}
	return result
}

// isConfigFile reports whether a file with this name is part of the configuration. The name must end in .yaml or .ics.
func isConfigFile(name string) bool {
	isEmacsLock := strings.HasPrefix(name, ".#") // a dangling symlink
	isMacOSMetadata := strings.HasPrefix(name, "._")
	if isEmacsLock || isMacOSMetadata {
		return false
	}

	base := strings.TrimSuffix(name, ".yaml")
	base = strings.TrimSuffix(base, iCalExtension)
	hasExtension := base != name
	return hasExtension && base != ""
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

	// Read one byte more than the limit, to detect a file that is too large.
	data, err := io.ReadAll(io.LimitReader(f, maxFileSize+1))
	if err == nil && len(data) > maxFileSize {
		err = fmt.Errorf("more than %s", units.FormatSize(maxFileSize))
	}
	return data, err
}

// stripPathFromError removes the path from a file system error, because the reported problem already names the file.
func stripPathFromError(err error) error {
	if pathErr, ok := errors.AsType[*fs.PathError](err); ok {
		return pathErr.Err
	}
	return err
}

// wrongExtensionPattern matches YAML files with a mistaken extension, such as .yml or .yaml.txt. It deliberately does
// not match backup copies (.bak, ~).
var wrongExtensionPattern = regexp.MustCompile(`(?i)^([^.].*)\.(?:ya?ml|yam|ymal|yalm)(?:\.txt)?\s*$`)

// wrongExtensionWarning returns a warning if a file's name has a mistaken extension.
func wrongExtensionWarning(name string) (_ model.Diagnostic, found bool) {
	match := wrongExtensionPattern.FindStringSubmatch(name)
	if match == nil {
		return model.Diagnostic{}, false
	}
	return model.Diagnostic{
		File: name, Level: LevelWarning, Message: "is not read: only *.yaml and *.ics files are",
		Hint: "rename it to " + match[1] + ".yaml", HasNoEffect: true,
	}, true
}

// ignoredEntryWarning returns a warning if an entry of dir looks like configuration but is not read. Examples are a
// file named jobs.yml, and a subdirectory that contains YAML files.
func ignoredEntryWarning(dir string, entry os.DirEntry) (_ model.Diagnostic, found bool) {
	if warning, found := wrongExtensionWarning(entry.Name()); found && !entry.IsDir() {
		return warning, true
	}
	p := model.Diagnostic{File: entry.Name(), Level: LevelWarning, HasNoEffect: true}

	// Anything but a regular file may be a directory, or a symlink to one.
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
	// maxScannedEntries limits the search for misplaced configuration files in one subdirectory. A [Watcher] repeats
	// the search as often as every two seconds, and the subdirectory may be huge.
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

	if len(s.files) > maxFilesInWarning {
		return append(s.files[:maxFilesInWarning], "and others")
	}
	stoppedEarly := s.remaining < 0
	if stoppedEarly && len(s.files) > 0 {
		return append(s.files, "and others")
	}
	return s.files
}

// subdirScanner collects the configuration files in a subdirectory, so that a warning can list them.
type subdirScanner struct {
	dir       string   // the configuration directory
	files     []string // the files found, relative to dir
	remaining int      // number of entries that may still be scanned; negative if the scan was cut short
}

// walk adds the configuration files under relativePath to s.files. It returns false if the path is not a directory that
// can be scanned. The ancestors argument holds the parent directories, and is used to detect symlink loops.
func (s *subdirScanner) walk(relativePath string, ancestors []os.FileInfo) (scanned bool) {
	path := filepath.Join(s.dir, relativePath)
	info, err := os.Stat(path)
	if err != nil || !info.IsDir() {
		return false
	}
	if strings.HasPrefix(filepath.Base(relativePath), ".") {
		return false // hidden directories belong to version control or Kubernetes
	}
	if slices.ContainsFunc(ancestors, func(ancestor os.FileInfo) bool { return os.SameFile(ancestor, info) }) {
		return false // a symlink loops back to a parent directory
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return false // ignore unreadable directories
	}

	childAncestors := append(slices.Clip(ancestors), info)
	for _, entry := range entries {
		s.remaining--
		if s.remaining < 0 {
			break
		}

		name := entry.Name()
		child := filepath.Join(relativePath, name)
		mayBeDirectory := !entry.Type().IsRegular()
		scannedAsDirectory := mayBeDirectory && s.walk(child, childAncestors)
		if scannedAsDirectory {
			continue
		}
		if strings.HasPrefix(name, ".") {
			continue
		}
		if isConfigFile(name) || wrongExtensionPattern.MatchString(name) {
			s.files = append(s.files, child)
		}
	}
	return true
}
