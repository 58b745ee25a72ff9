package api

import "github.com/syscollective/saltpeter/internal/model"

// ConfigPush is a user's request to upload (push) a set of configuration files and activate them.
type ConfigPush struct {
	Files  []ConfigFile
	From   uint64 // the revision that the files are based on, or 0 if none was active
	DryRun bool
	// Restricted marks the dry run of a user who is no admin. The result must depend only on what a viewer may read.
	Restricted bool
	// ShowCommands adds the changed commands to [ConfigPushed.Details].
	ShowCommands bool
}

// ConfigFile is the name and content of one file of a configuration directory.
type ConfigFile struct {
	Name string `json:"name"` // such as "jobs.yaml"
	Text string `json:"text,omitempty"`
	// Data replaces Text for content that is not UTF-8. It is base64-encoded in JSON.
	Data []byte `json:"data,omitempty"`
}

// ConfigPushed is the response to a [ConfigPush], including a dry run.
type ConfigPushed struct {
	// InForce reports whether the pushed files are active now.
	InForce bool `json:"in_force"`
	Valid   bool `json:"valid"` // true if the files have no errors
	// Revision is the number of the revision that is active now. If the pushed files were not activated, Changes is
	// relative to this revision.
	Revision uint64             `json:"revision"`
	Jobs     int                `json:"jobs"` // number of jobs in the files
	Problems []model.Diagnostic `json:"problems"`
	Changes  *ConfigChanges     `json:"changes"` // null if the files have errors
	// Keys maps each changed job's name to the keys whose values change. Changed settings are listed under
	// "saltpeter_config".
	Keys map[string][]string `json:"keys,omitempty"`
	// Details says more about the entries of Keys, and about the first 100 added jobs.
	Details map[string]ChangeDetails `json:"details,omitempty"`
	// DroppedFiles names the files of the active configuration that are missing or empty in the push. It is omitted if
	// those files are unknown, because older nodes recorded the revision.
	DroppedFiles []string `json:"dropped_files,omitzero"`
	// PartlyCompared names the settings, channels and job keys that may differ in parts that the caller may not read.
	PartlyCompared []string `json:"partly_compared,omitempty"`
}

// ChangeDetails says how a push changes one job, or the settings.
type ChangeDetails struct {
	// Values omits the keys that can hold a secret, such as env and URLs.
	Values []ChangedValue `json:"values,omitempty"`
	// NextStarts is present if the job's schedule changes, and empty if the job is then never due.
	NextStarts []Time `json:"next_starts,omitzero"`
}

// ChangedValue has the old and the new value of a key, as JSON for people to read. A value is empty if the key isn't
// set, and shortened if it is very long.
type ChangedValue struct {
	Key string `json:"key"`
	Old string `json:"old"`
	New string `json:"new"`
}
