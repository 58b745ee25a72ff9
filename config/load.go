package config

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// Top-level keys that name sections rather than jobs.
const (
	configKey      = "saltpeter_config"
	maintenanceKey = "saltpeter_maintenance"
	notifyKey      = "saltpeter_notify"
)

var sectionKeys = []string{configKey, maintenanceKey, notifyKey}

// File is the name and contents of one file in the configuration directory. The name is relative to the directory.
type File struct {
	Name string
	Data []byte
}

// Result is the parsed and validated contents of a configuration directory.
type Result struct {
	Jobs        []*model.Job // the jobs without errors, sorted by name
	InvalidJobs []string     // the names of the jobs with errors
	Settings    model.Settings
	Maintenance model.FileMaintenance // filled in even if the files have errors
	Diagnostics []model.Diagnostic    // sorted by file and position
	// Digest is the hex SHA-256 of the file names and contents. It is empty if the files could not all be read.
	Digest string
	Files  []string // the file names, sorted
	Counts ResultCounts
	// UsedFiles names the files that have a job, a section or a calendar, sorted.
	UsedFiles []string
	// IsMaintenanceComplete reports whether the Maintenance field is complete, despite any errors in other parts of the
	// files. Only then may a caller end the maintenance of something that the field doesn't list.
	IsMaintenanceComplete bool
	// RunnerNotes names the commands that don't simply run with /bin/sh. Nodes don't show these notes.
	RunnerNotes []model.Diagnostic

	isLegacy   bool            // the files seem to be written for the Python Saltpeter
	suspects   []suspectedTypo // for CheckAgainst
	isCutShort bool            // untrusted files had too many errors to read all their jobs

	// These file positions let methods such as AddTargetsDiagnostic point at the right line.
	targetsPos     map[string]sourcePosition // position of each job's targets, by job name
	maintenancePos map[string]sourcePosition // position of each machine in saltpeter_maintenance
	settingsPos    sourcePosition            // position of a limit such as history_runs, or of saltpeter_config
	certPos        sourcePosition            // position of api_tls_cert
}

// ResultCounts holds the numbers of jobs, files and problems that [Result.Summary] shows.
type ResultCounts struct {
	Jobs     int // includes jobs with errors
	Files    int
	Errors   int
	Warnings int
	Notes    int
}

// Load reads and validates the configuration files in dir, as listed by [ReadDir]. It always returns a Result. Errors
// are reported in the Result's Diagnostics.
func Load(dir string) *Result {
	files, problems := ReadDir(dir)
	return new(parseCache).load(files, problems)
}

// Parse is like [Load], but takes files that have already been read. They may be in any order.
func Parse(files []File) *Result { return new(parseCache).parse(files) }

func (c *parseCache) parse(files []File) *Result {
	files = slices.Clone(files)
	slices.SortFunc(files, func(a, b File) int { return strings.Compare(a.Name, b.Name) })

	var problems []model.Diagnostic
	addError := func(name, message, hint string) {
		problems = append(problems, model.Diagnostic{File: name, Level: LevelError, Message: message, Hint: hint})
	}
	for i, f := range files {
		switch {
		case c.isUntrusted && len(problems)*problemBytes > maxUntrustedMessageBytes: // no more would be shown
		case !isConfigFile(f.Name) || strings.ContainsRune(f.Name, '/'):
			addError(f.Name, "is not read: only *.yaml and *.ics files directly in the directory are", "")
		case len(f.Data) > maxFileSize:
			addError(f.Name, "has more than "+units.FormatSize(maxFileSize), "")
		case i > 0 && files[i-1].Name == f.Name:
			addError(f.Name, "appears twice", "")
		}
	}
	if len(files) == 0 {
		addError("", "there is no file", "send saltpeter_config: {} if you want no jobs")
	}
	return c.load(files, problems)
}

// OK reports whether the configuration has no errors and can be activated.
func (r *Result) OK() bool { return r.Counts.Errors == 0 }

// TreatIgnoredAsErrors turns the problems about ignored parts of the files into errors.
func (r *Result) TreatIgnoredAsErrors() {
	for i := range r.Diagnostics {
		if r.Diagnostics[i].HasNoEffect {
			r.Diagnostics[i].Level = LevelError
		}
	}
	r.updateCounts()
}

// AddTargetsDiagnostic adds a problem that the caller found with a job's targets. The problem points at the job's
// "targets" key.
func (r *Result) AddTargetsDiagnostic(job, level, message, hint string) {
	r.addDiagnostic(level, r.targetsPos[job], joinPath(job, "targets"), hint, message)
}

// AddMaintenanceDiagnostic adds a problem about a machine in the saltpeter_maintenance list. The problem is reported at
// the line where the machine is listed.
func (r *Result) AddMaintenanceDiagnostic(machine, level, message, hint string) {
	r.addDiagnostic(level, r.maintenancePos[machine], joinPath(maintenanceKey, "machines"), hint, message)
}

// AddCertificateDiagnostic adds a problem that the caller found with the API's TLS certificate.
func (r *Result) AddCertificateDiagnostic(level, message, hint string) {
	r.addDiagnostic(level, r.certPos, joinPath(configKey, "api_tls_cert"), hint, message)
}

// AddSettingsDiagnostic records a problem with the history limits, such as history_runs. The problem is reported at the
// position of one of those settings. If the files set none of them, it is reported at the saltpeter_config section.
func (r *Result) AddSettingsDiagnostic(level, message, hint string) {
	r.addDiagnostic(level, r.settingsPos, configKey, hint, message)
}

func (r *Result) addDiagnostic(level string, pos sourcePosition, path, hint, message string) {
	r.AddDiagnostic(newDiagnostic(level, pos, path, hint, message))
}

// AddDiagnostic adds a problem that a node has found.
func (r *Result) AddDiagnostic(p model.Diagnostic) {
	r.Diagnostics = append(r.Diagnostics, p)
	sortDiagnostics(r.Diagnostics)
	r.updateCounts()
}

// updateCounts recounts the problems of each level.
func (r *Result) updateCounts() {
	r.Counts.Errors = countDiagnosticsAtLevel(r.Diagnostics, LevelError)
	r.Counts.Warnings = countDiagnosticsAtLevel(r.Diagnostics, LevelWarning)
	r.Counts.Notes = countDiagnosticsAtLevel(r.Diagnostics, LevelNote)
}

// finishResult fills in the file names, the digest and the counts of r. It also rejects a configuration in which every
// file is empty.
func (l *loader) finishResult(r *Result, files []File, hasUnreadableFiles bool) {
	for _, f := range files {
		r.Files = append(r.Files, f.Name)
	}
	allFilesEmpty := len(files) > 0 && !hasUnreadableFiles && !l.hasContent
	if allFilesEmpty {
		r.Diagnostics = append(r.Diagnostics, model.Diagnostic{
			File:    files[0].Name,
			Level:   LevelError,
			Message: "all files are empty",
			Hint:    "write saltpeter_config: {} if you want no jobs",
		})
	}

	if !hasUnreadableFiles {
		r.Digest = digestFiles(files)
	}
	sortDiagnostics(r.Diagnostics)
	r.Counts.Files = len(files)
	r.updateCounts()
}

// digestFiles returns the SHA-256 of the files' names and contents, in hexadecimal.
func digestFiles(files []File) string {
	h := sha256.New()

	// The lengths keep the boundaries between names and contents unambiguous.
	writeWithLength := func(b []byte) {
		var n [8]byte
		binary.BigEndian.PutUint64(n[:], uint64(len(b)))
		h.Write(n[:])
		h.Write(b)
	}
	for _, f := range files {
		writeWithLength([]byte(f.Name))
		writeWithLength(f.Data)
	}
	return hex.EncodeToString(h.Sum(nil))
}
