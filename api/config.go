package api

import (
	"fmt"
	"strings"

	"github.com/syscollective/saltpeter"
)

// FilesRead is what became of the leader's configuration files when they were read by request.
type FilesRead struct {
	Node     string              `json:"node"`     // whose files they are: the leader
	InForce  bool                `json:"in_force"` // they are; else the problems say why not
	Problems []saltpeter.Problem `json:"problems"`
	Here     *OwnFiles           `json:"here,omitempty"` // the answering node's, where they are others than the active ones
	Digest   string              `json:"digest,omitempty"`
	// After a push: what these files change, or would change, of what was pushed, and which nodes have others.
	Changes *ConfigChanges `json:"changes,omitempty"`
	Others  []string       `json:"others,omitempty"`
}

// OwnFiles are files of a node that are not active.
type OwnFiles struct {
	Node  string `json:"node"`
	Valid bool   `json:"valid"` // they have no error; else it is not known what they would change
	ConfigChanges
}

// Reloaded is FilesRead with the revision that is active now.
type Reloaded struct {
	FilesRead
	Revision uint64 `json:"revision"`
	Since    Time   `json:"since"`
	Jobs     int    `json:"jobs"`
}

// Revision is a configuration that is active, or was.
type Revision struct {
	Revision uint64 `json:"revision"`
	Since    Time   `json:"since"`
	Node     string `json:"node"` // whose files it was made from; the person's name if it was pushed
	Pushed   bool   `json:"pushed,omitempty"`
	Digest   string `json:"digest"` // of those files
	Jobs     int    `json:"jobs"`
	Added    int    `json:"added"` // jobs that the revision before didn't have; so for the next two
	Changed  int    `json:"changed"`
	Removed  int    `json:"removed"`
	By       string `json:"by,omitempty"` // the person who had a node's files become active, if one did
}

// ConfigChanges tell what files would change of the active configuration.
type ConfigChanges struct {
	Added       []string `json:"added"` // names of jobs; so for the next two
	Changed     []string `json:"changed"`
	Removed     []string `json:"removed"`
	Settings    bool     `json:"settings"`           // saltpeter_config
	Maintenance bool     `json:"maintenance"`        // saltpeter_maintenance
	LeftOut     int      `json:"left_out,omitempty"` // jobs that are not named, as the answer would be too large
	// Deletes is what lower limits delete of the stored history, after history_delay.
	Deletes Deletion `json:"deletes,omitzero"`
}

// Empty says that nothing would change.
func (c *ConfigChanges) Empty() bool {
	return len(c.Added)+len(c.Changed)+len(c.Removed) == 0 && !c.Settings && !c.Maintenance
}

// maxJobsNamed is how many jobs a text names of each kind.
const maxJobsNamed = 5

// String is for people: "add a, b; change c, saltpeter_config; remove d".
func (c *ConfigChanges) String() string {
	var parts []string
	say := func(what string, names []string, more ...string) {
		if n := len(names); n > maxJobsNamed {
			names = append(names[:maxJobsNamed:maxJobsNamed], fmt.Sprintf("%d more", n-maxJobsNamed))
		}
		if names = append(names[:len(names):len(names)], more...); len(names) > 0 {
			parts = append(parts, what+" "+strings.Join(names, ", "))
		}
	}
	var sections []string
	if c.Settings {
		sections = append(sections, "saltpeter_config")
	}
	if c.Maintenance {
		sections = append(sections, "saltpeter_maintenance")
	}
	say("add", c.Added)
	say("change", c.Changed, sections...)
	say("remove", c.Removed)
	if c.LeftOut > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", c.LeftOut))
	}
	if len(parts) == 0 {
		return "change nothing"
	}
	return strings.Join(parts, "; ")
}

// ConfigDetail is the active configuration, what is wrong in the answering node's files, and what was active before.
type ConfigDetail struct {
	ConfigInfo
	Texts   []string   `json:"texts"`   // of each problem: the line with what is wrong in it, as spctl config check prints it
	History []Revision `json:"history"` // newest first; at most 20
}

// ConfigSource is what is in force, and where it came from.
type ConfigSource struct {
	Source   string      `json:"source"`   // "files" of a node, or "pushed" by a person: then the nodes' files wait
	Revision uint64      `json:"revision"` // 0 = none is in force yet
	Since    Time        `json:"since"`
	Actor    string      `json:"actor"` // that node, or that person
	Digest   string      `json:"digest"`
	Jobs     int         `json:"jobs"`
	Nodes    []NodeFiles `json:"nodes"`
}

// NodeFiles says whether a node's own files are those that are in force.
type NodeFiles struct {
	Node   string `json:"node"`
	Leader bool   `json:"leader"`
	Same   *bool  `json:"same"` // null where the node has not told yet
}

// ConfigPush is a configuration that a person proposes.
type ConfigPush struct {
	Files  []ConfigFile
	From   uint64 // the revision that they were made from; 0 = there was none
	DryRun bool
}

// ConfigFile is a file as a node would have it in its configuration directory.
type ConfigFile struct {
	Name string `json:"name"` // "jobs.yaml"
	Text string `json:"text,omitempty"`
	Data []byte `json:"data,omitempty"` // in place of text, in base64: for what is not UTF-8
}

// ConfigPushed tells what became of a push, or would.
type ConfigPushed struct {
	InForce  bool                `json:"in_force"`
	Valid    bool                `json:"valid"`    // the files have no errors
	Revision uint64              `json:"revision"` // that is in force: the one that files were compared with, if they are not
	Jobs     int                 `json:"jobs"`     // of the files
	Problems []saltpeter.Problem `json:"problems"`
	Changes  *ConfigChanges      `json:"changes"` // null where the files have errors
	// Keys are those whose values change, by the name of the job; those of the settings under saltpeter_config.
	Keys map[string][]string `json:"keys,omitempty"`
}
