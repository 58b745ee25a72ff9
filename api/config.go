package api

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/internal/units"
)

// FilesRead is the result of a request that makes the leader read its configuration files.
type FilesRead struct {
	// Node is the name of the leader, whose files were read.
	Node string `json:"node"`
	// InForce reports whether the files are active now. If they are not, Problems explains why.
	InForce  bool                `json:"in_force"`
	Problems []saltpeter.Problem `json:"problems"`
	// Here describes the responding node's own files. It is set only if they differ from the active ones.
	Here   *OwnFiles `json:"here,omitempty"`
	Digest string    `json:"digest,omitempty"`
	// Changes lists how the leader's files differ from the pushed ones. Both Changes and Others are set when switching
	// back from a pushed configuration.
	Changes *ConfigChanges `json:"changes,omitempty"`
	// Others names the nodes whose files differ from the leader's.
	Others []string `json:"others,omitempty"`
}

// OwnFiles lists what would change if the configuration files on a node's disk were activated. It is used only when
// those files differ from the cluster's active configuration.
type OwnFiles struct {
	Node string `json:"node"`
	// Valid reports whether the files have no errors. If they have errors, the changes are unknown.
	Valid bool `json:"valid"`
	ConfigChanges
}

// Reloaded is the response to a configuration reload: a [FilesRead] and the revision that is active now.
type Reloaded struct {
	FilesRead
	Revision uint64 `json:"revision"`
	Since    Time   `json:"since"`
	Jobs     int    `json:"jobs"`
}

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
	// By is the user who activated the node's files. It is empty if the files were activated automatically after a
	// change.
	By string `json:"by,omitempty"`
}

// ChangesText describes how the revision changed the jobs, such as "2 jobs added, 1 removed".
func (r *Revision) ChangesText() string {
	var parts []string
	for _, change := range []struct {
		count int
		verb  string
	}{{r.Added, "added"}, {r.Changed, "changed"}, {r.Removed, "removed"}} {
		if change.count == 0 {
			continue
		}
		subject := strconv.Itoa(change.count)
		if len(parts) == 0 {
			subject = units.FormatCount(change.count, "job")
		}
		parts = append(parts, subject+" "+change.verb)
	}
	return cmp.Or(strings.Join(parts, ", "), "no job changed")
}

// ConfigChanges lists how a set of files differs from the active configuration.
type ConfigChanges struct {
	// Added, Changed and Removed list job names.
	Added       []string `json:"added"`
	Changed     []string `json:"changed"`
	Removed     []string `json:"removed"`
	Settings    bool     `json:"settings"`    // true if saltpeter_config differs
	Maintenance bool     `json:"maintenance"` // true if saltpeter_maintenance differs
	// LeftOut is the number of jobs omitted from the lists to keep the response small.
	LeftOut int `json:"left_out,omitempty"`
	// Deletes estimates how much stored history the lowered limits will delete once history_delay has passed.
	Deletes Deletion `json:"deletes,omitzero"`
}

// Empty reports whether nothing would change.
func (c *ConfigChanges) Empty() bool {
	return len(c.Added)+len(c.Changed)+len(c.Removed) == 0 && !c.Settings && !c.Maintenance
}

// maxJobsNamed limits how many job names [ConfigChanges.String] lists for each kind of change.
const maxJobsNamed = 5

// String returns a summary for users, such as "add a, b; change c, saltpeter_config; remove d".
func (c *ConfigChanges) String() string {
	var parts []string
	addPart := func(verb string, names []string, extra ...string) {
		if n := len(names); n > maxJobsNamed {
			names = append(names[:maxJobsNamed:maxJobsNamed], fmt.Sprintf("%d more", n-maxJobsNamed))
		}
		names = append(names[:len(names):len(names)], extra...)
		if len(names) > 0 {
			parts = append(parts, verb+" "+strings.Join(names, ", "))
		}
	}
	var sections []string
	if c.Settings {
		sections = append(sections, "saltpeter_config")
	}
	if c.Maintenance {
		sections = append(sections, "saltpeter_maintenance")
	}
	addPart("add", c.Added)
	addPart("change", c.Changed, sections...)
	addPart("remove", c.Removed)
	if c.LeftOut > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", c.LeftOut))
	}
	if len(parts) == 0 {
		return "change nothing"
	}
	return strings.Join(parts, "; ")
}

// ConfigDetail describes the active configuration and its recent revisions. It also lists the problems found in the
// configuration files of the node that responded.
type ConfigDetail struct {
	ConfigInfo
	// Texts has one entry for each of Problems. It shows the problem with the offending line, as spctl config check
	// prints it.
	Texts   []string   `json:"texts"`
	History []Revision `json:"history"` // newest first; at most 20
}

// JobWarnings lists the configuration warnings about one job. They come from the responding node's own files. Errors
// are not included.
type JobWarnings struct {
	// Warnings has up to 20 entries. If there is no such job, it includes notes, which say why the entry is not a job.
	Warnings []saltpeter.Problem `json:"warnings"`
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

// ConfigPush is a user's request to activate a set of configuration files.
type ConfigPush struct {
	Files  []ConfigFile
	From   uint64 // the revision that the files are based on, or 0 if none was active
	DryRun bool
}

// ConfigFile is the name and content of one file of a configuration directory.
type ConfigFile struct {
	Name string `json:"name"` // such as "jobs.yaml"
	Text string `json:"text,omitempty"`
	// Data replaces Text for content that is not UTF-8. It is base64-encoded in JSON.
	Data []byte `json:"data,omitempty"`
}

// ConfigPushed is the result of a configuration push, or of its dry run.
type ConfigPushed struct {
	// InForce reports whether the pushed files are active now.
	InForce bool `json:"in_force"`
	Valid   bool `json:"valid"` // true if the files have no errors
	// Revision is the active revision. If the pushed files were not activated, this is the revision that the files were
	// compared with.
	Revision uint64              `json:"revision"`
	Jobs     int                 `json:"jobs"` // number of jobs in the files
	Problems []saltpeter.Problem `json:"problems"`
	Changes  *ConfigChanges      `json:"changes"` // null if the files have errors
	// Keys maps each changed job's name to the keys whose values change. Changed settings are listed under
	// "saltpeter_config".
	Keys map[string][]string `json:"keys,omitempty"`
}
