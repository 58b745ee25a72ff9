package config

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// The top-level keys that are not jobs.
const (
	configKey      = "saltpeter_config"
	maintenanceKey = "saltpeter_maintenance"
	notifyKey      = "saltpeter_notify"
)

var sections = []string{configKey, maintenanceKey, notifyKey}

// File is one file of the configuration directory: its name in the directory and what it holds.
type File struct {
	Name string
	Data []byte
}

// Result is what the files of a directory say, as a whole.
type Result struct {
	Jobs        []*saltpeter.Job // those without errors, sorted by name
	Refused     []string         // names of the others
	Settings    saltpeter.Settings
	Maintenance saltpeter.FileMaintenance // also where other files, or other parts of them, have errors
	Problems    []saltpeter.Problem       // in the order of the files
	Digest      string                    // hexadecimal SHA-256 over names and contents; empty where the directory can't be read
	Files       []string                  // names, sorted
	Counts      Counts
	// MaintenanceWhole says that what can't be read for errors holds no more maintenance: what is not in Maintenance is over.
	MaintenanceWhole bool

	targets    map[string]place // of the jobs' targets, by name
	maintained map[string]place // of the machines in saltpeter_maintenance, by name
	settings   place            // of a limit of history, or else of saltpeter_config
	tls        place            // of api_tls_cert
}

// Counts are the figures of the summary.
type Counts struct {
	Jobs     int // all that the files define, with errors or without
	Files    int
	Errors   int
	Warnings int
	Notes    int
}

// OK reports whether the files may go into force.
func (r *Result) OK() bool { return r.Counts.Errors == 0 }

// AddTarget adds a problem that somebody else has found with a job's targets, at their place.
func (r *Result) AddTarget(job, level, message, hint string) {
	r.add(level, r.targets[job], join(job, "targets"), hint, message)
}

// AddMaintained adds a problem that somebody else has found with a machine in saltpeter_maintenance, at its place.
func (r *Result) AddMaintained(machine, level, message, hint string) {
	r.add(level, r.maintained[machine], join(maintenanceKey, "machines"), hint, message)
}

// AddCertificate adds a problem that somebody else has found with the certificate of the API's port.
func (r *Result) AddCertificate(level, message, hint string) {
	r.add(level, r.tls, join(configKey, "api_tls_cert"), hint, message)
}

// AddSettings adds a problem that somebody else has found with the limits of history in saltpeter_config.
func (r *Result) AddSettings(level, message, hint string) {
	r.add(level, r.settings, configKey, hint, message)
}

func (r *Result) add(level string, at place, path, hint, message string) {
	var more report
	more.add(level, at, path, hint, message)
	r.Problems = append(r.Problems, more.problems...)
	sortProblems(r.Problems)
	r.count()
}

// count counts the problems by level.
func (r *Result) count() {
	r.Counts.Errors = count(r.Problems, LevelError)
	r.Counts.Warnings = count(r.Problems, LevelWarning)
	r.Counts.Notes = count(r.Problems, LevelNote)
}

// Load reads every *.yaml directly in a directory. It always gives a Result; what is wrong is among its problems.
func Load(dir string) *Result {
	files, problems := ReadDir(dir)
	return new(memory).load(files, problems)
}

// Parse is Load for files that were read elsewhere, in any order.
func Parse(files []File) *Result {
	files = slices.Clone(files)
	slices.SortFunc(files, func(a, b File) int { return strings.Compare(a.Name, b.Name) })
	var problems []saltpeter.Problem
	wrong := func(name, message, hint string) {
		problems = append(problems, saltpeter.Problem{File: name, Level: LevelError, Message: message, Hint: hint})
	}
	for i, f := range files {
		switch {
		case !isRead(f.Name) || strings.ContainsRune(f.Name, '/'):
			wrong(f.Name, "is not read: only *.yaml and *.ics files directly in the directory are", "")
		case len(f.Data) > maxFile:
			wrong(f.Name, "has more than "+units.ShowSize(maxFile), "")
		case i > 0 && files[i-1].Name == f.Name:
			wrong(f.Name, "appears twice", "")
		}
	}
	if len(files) == 0 {
		wrong("", "there is no file", "send saltpeter_config: {} if you want no jobs")
	}
	return new(memory).load(files, problems)
}

// finish adds what is said of the files as a whole. Unreadable says that there are others.
func (l *loader) finish(r *Result, files []File, unreadable bool) {
	for _, f := range files {
		r.Files = append(r.Files, f.Name)
	}
	if len(files) > 0 && !unreadable && !l.content {
		r.Problems = append(r.Problems, saltpeter.Problem{File: files[0].Name, Level: LevelError,
			Message: "all files are empty", Hint: "write saltpeter_config: {} if you want no jobs"})
	}
	if !unreadable {
		r.Digest = digest(files)
	}
	sortProblems(r.Problems)
	r.Counts.Files = len(files)
	r.count()
}

// digest identifies the files: names and contents, each with its length.
func digest(files []File) string {
	h := sha256.New()
	put := func(b []byte) {
		var n [8]byte
		binary.BigEndian.PutUint64(n[:], uint64(len(b)))
		h.Write(n[:])
		h.Write(b)
	}
	for _, f := range files {
		put([]byte(f.Name))
		put(f.Data)
	}
	return hex.EncodeToString(h.Sum(nil))
}

func uniqueSorted(s []string) []string {
	slices.Sort(s)
	return slices.Compact(s)
}
