package api

import (
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter/internal/model"
	"github.com/syscollective/saltpeter/internal/text/units"
)

// A cluster has one active configuration, and each version of it is a revision. It normally comes from the files on one
// node's disk. A user can also upload (push) a set of files. The nodes' own files then don't apply until a user
// switches back to them.

// Revision is a current or past version of the active configuration.
type Revision struct {
	Revision uint64 `json:"revision"`
	// Since is when the revision became active.
	Since Time `json:"since"`
	// Node names the node whose files the revision came from. For a pushed revision, it names the user who pushed the
	// files instead.
	Node   string `json:"node"`
	Pushed bool   `json:"pushed,omitempty"`
	Digest string `json:"digest"` // digest of the configuration files
	Jobs   int    `json:"jobs"`
	// Added, Changed and Removed count the jobs that differ from the previous revision.
	Added   int `json:"added"`
	Changed int `json:"changed"`
	Removed int `json:"removed"`
	// By is the user who activated the node's files. It is empty if the files were activated automatically because they
	// changed.
	By string `json:"by,omitempty"`
	// Changes names up to 20 of the jobs that differ. It is omitted if older nodes recorded the revision.
	Changes []JobChange `json:"changes,omitempty"`
	// SettingChanges names the settings and channels that differ.
	SettingChanges []model.SettingChange `json:"setting_changes,omitempty"`
}

// JobChange says how a revision has changed one job.
type JobChange struct {
	Job  string `json:"job"`
	Kind string `json:"kind"` // "added", "changed" or "removed"
	// Keys names the keys whose values differ.
	Keys []string `json:"keys,omitempty"`
	// The other fields are omitted within a [Revision]. Person is the user who pushed or loaded the files. It is empty
	// if Node noticed by itself that its files had changed.
	Time   Time   `json:"time,omitempty"`
	Person string `json:"person,omitempty"`
	Node   string `json:"node,omitempty"`
}

// Text describes the change without the job's name and the time, such as "changed by ana (command, timeout)".
func (c JobChange) Text() string {
	text := c.Kind
	if c.Person != "" {
		text += " by " + c.Person
	} else if c.Node != "" {
		text += " in the files of " + c.Node
	}
	if len(c.Keys) > 0 {
		text += " (" + strings.Join(c.Keys, ", ") + ")"
	}
	return text
}

// ChangesText describes how the revision changed the jobs, such as "cleanup removed, backup changed (schedule)". If
// their names are unknown, it counts them: "2 jobs added, 1 removed". The settings and channels follow.
func (r *Revision) ChangesText() string { return r.describeChanges(maxJobsNamed) }

// AllChangesText is like ChangesText, but names everything that the revision has recorded.
func (r *Revision) AllChangesText() string {
	return r.describeChanges(len(r.Changes) + len(r.SettingChanges))
}

func (r *Revision) describeChanges(maxNames int) string {
	var settings []string
	notAdded := 0
	for _, change := range r.SettingChanges {
		settings = append(settings, change.Subject()+" "+change.Kind)
		if change.Kind != "added" {
			notAdded++
		}
	}
	if len(settings) == 0 {
		return r.describeJobChanges(maxNames)
	}

	text := units.JoinNames(settings, len(settings), notAdded+maxNames) // the additions come last
	if r.Added+r.Changed+r.Removed == 0 {
		return text
	}
	return r.describeJobChanges(maxNames) + "; " + text
}

func (r *Revision) describeJobChanges(maxNames int) string {
	var parts []string
	for _, change := range r.Changes {
		parts = append(parts, change.Job+" "+change.Text())
	}
	if len(parts) > 0 {
		return units.JoinNames(parts, r.Added+r.Changed+r.Removed, maxNames)
	}

	addPart := func(count int, verb string) {
		if count == 0 {
			return
		}
		subject := strconv.Itoa(count)
		if len(parts) == 0 {
			subject = units.FormatCount(count, "job") // only the first part has the noun
		}
		parts = append(parts, subject+" "+verb)
	}
	addPart(r.Added, "added")
	addPart(r.Changed, "changed")
	addPart(r.Removed, "removed")

	if len(parts) == 0 {
		return "no job changed"
	}
	return strings.Join(parts, ", ")
}

// ConfigDetail describes the active configuration and its recent revisions. It also lists the problems found in the
// configuration files of the node that responded.
type ConfigDetail struct {
	ConfigInfo
	// DiagnosticTexts has one entry for each problem in [ConfigInfo.Problems]. An entry shows the problem and the
	// offending line, as "spctl config check" prints them.
	DiagnosticTexts []string   `json:"texts"`
	History         []Revision `json:"history"` // newest first; at most 20
}

// ConfigSource describes the active configuration and where it came from.
type ConfigSource struct {
	// Source is "files" if the configuration came from a node's files, or "pushed" if a user pushed it. The nodes'
	// files don't apply while a pushed configuration is active.
	Source   string `json:"source"`
	Revision uint64 `json:"revision"` // 0 if no configuration is active yet
	Since    Time   `json:"since"`
	// Actor is the node whose files are active, or the user who pushed the configuration.
	Actor  string      `json:"actor"`
	Digest string      `json:"digest"`
	Jobs   int         `json:"jobs"`
	Nodes  []NodeFiles `json:"nodes"`
}

// NodeFiles reports whether a node's own configuration files match the active configuration.
type NodeFiles struct {
	Node   string `json:"node"`
	Leader bool   `json:"leader"`
	Same   *bool  `json:"same"` // null if the node has not reported its files yet
}

// These are the values of [ConfigSource.Source].
const (
	// SourceFiles means that the configuration came from the files on a node's disk.
	SourceFiles = "files"
	// SourcePushed means that a user uploaded the configuration.
	SourcePushed = "pushed"
)

// SourceOf returns [SourcePushed] if a user uploaded the configuration revision r. It returns "" if r came from a
// node's files.
func SourceOf(r *model.Revision) string {
	if r.Pushed {
		return SourcePushed
	}
	return ""
}

// JobWarnings lists the warnings about one job in the responding node's configuration files. It does not list errors.
type JobWarnings struct {
	// Warnings has up to 20 entries. If no active job has the requested name, it also has notes that explain why that
	// part of the files defines no job.
	Warnings []model.Diagnostic `json:"warnings"`
}

// Reloaded is the response to a configuration reload. It reports the result of reading the files, and the revision that
// is active now.
type Reloaded struct {
	FilesRead
	Revision uint64 `json:"revision"`
	Since    Time   `json:"since"`
	Jobs     int    `json:"jobs"`
}

// FilesRead is the result of asking the leader to read and activate its configuration files.
type FilesRead struct {
	// Node is the name of the leader, whose files were read.
	Node string `json:"node"`
	// InForce reports whether the files are active now. If they are not, Problems explains why.
	InForce  bool               `json:"in_force"`
	Problems []model.Diagnostic `json:"problems"`
	// LocalFiles describes the responding node's own files. It is set only if they differ from the active ones.
	LocalFiles *OwnFiles `json:"here,omitempty"`
	Digest     string    `json:"digest,omitempty"`
	// Changes and DifferingNodes are set only when a user switches back from a pushed configuration. Changes lists how
	// the leader's files differ from the pushed ones.
	Changes *ConfigChanges `json:"changes,omitempty"`
	// DifferingNodes names the nodes whose files differ from the leader's.
	DifferingNodes []string `json:"others,omitempty"`
}

// OwnFiles describes how the configuration files on one node's disk differ from the cluster's active configuration.
type OwnFiles struct {
	Node string `json:"node"`
	// Valid reports whether the files have no errors. If they have errors, the changes are unknown.
	Valid bool `json:"valid"`
	ConfigChanges
}
