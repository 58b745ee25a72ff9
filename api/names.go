package api

import (
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
)

// Names lists the jobs, machines and runs that match a search text. Each list is short and has the best matches first.
type Names struct {
	Jobs     []NamedJob `json:"jobs"`
	Machines []string   `json:"machines"`
	// Runs lists three kinds of run: the run whose ID equals the search text, the unfinished runs of matching jobs, and
	// the last run of the job that matches best.
	Runs []RunSummary `json:"runs"`
	// RemovedJobs lists matching jobs that are no longer in the configuration, but still have runs.
	RemovedJobs []string `json:"removed_jobs,omitempty"`
}

// NamedJob is a job whose name, command or description matches a search text.
type NamedJob struct {
	Name    string `json:"name"`
	Group   string `json:"group"`
	Command string `json:"command"` // the beginning of the command
	Paused  bool   `json:"paused"`
	// Description is the first line of the job's description, truncated if it is long.
	Description string `json:"description,omitempty"`
}

// NameMatchesSearch reports whether a name matches a search text. The text may be a substring of the name or a wildcard
// pattern.
func NameMatchesSearch(name, text string) bool {
	return strings.Contains(name, text) || (model.IsPattern(text) && model.MatchPattern(text, name))
}

// JobMatchesSearch reports whether a job's name or description matches a search text. The name is matched with
// [NameMatchesSearch], which allows wildcards. The description is matched by substring, ignoring case.
func JobMatchesSearch(name, description, text string) bool {
	return NameMatchesSearch(name, text) || strings.Contains(strings.ToLower(description), strings.ToLower(text))
}
