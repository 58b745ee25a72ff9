package model

// Revision is a numbered version of the cluster's configuration: its settings and its jobs. A revision comes either
// from the leader's configuration files, or from files that a user uploaded (pushed) through the API.
type Revision struct {
	Number uint64 `cbor:"1,keyasint,omitempty"`
	Millis int64  `cbor:"2,keyasint,omitempty"`
	// Actor is the node whose files were loaded, or a user.
	Actor string `cbor:"3,keyasint,omitempty"`
	// Proposal is the ID of the proposed log entry that created the revision.
	Proposal string `cbor:"4,keyasint,omitempty"`
	// FilesDigest is the SHA-256 hash of the configuration files, in hexadecimal.
	FilesDigest string `cbor:"5,keyasint,omitempty"`
	// Settings is stored in snapshots as JSON, under key 6.
	Settings    Settings        `cbor:"-"`
	Maintenance FileMaintenance `cbor:"7,keyasint,omitzero"`
	Jobs        []JobDigest     `cbor:"8,keyasint,omitempty"` // sorted by name
	// Pushed reports whether a user pushed the revision. If so, the nodes don't apply their own files.
	Pushed bool `cbor:"9,keyasint,omitempty"`
	// Files names the files that define something, sorted. It is empty for revisions from before fsm.Rules7.
	Files []string `cbor:"10,keyasint,omitempty"`
}

// RevisionSummary summarizes one revision in the configuration history. Despite the name, the active revision has one
// too.
type RevisionSummary struct {
	Number      uint64 `cbor:"1,keyasint"`
	Millis      int64  `cbor:"2,keyasint"`
	Actor       string `cbor:"3,keyasint,omitempty"`
	FilesDigest string `cbor:"4,keyasint,omitempty"`
	Jobs        int    `cbor:"5,keyasint,omitempty"` // number of jobs
	// Added, Changed and Removed count the jobs that differ from the previous revision.
	Added   int `cbor:"6,keyasint,omitempty"`
	Changed int `cbor:"7,keyasint,omitempty"`
	Removed int `cbor:"8,keyasint,omitempty"`
	// Pushed reports whether a user pushed the revision, as opposed to a node loading it from its files.
	Pushed bool `cbor:"9,keyasint,omitempty"`
	// By is the user who requested that a node's files be loaded. It is empty if the files were loaded automatically
	// after a change.
	By string `cbor:"10,keyasint,omitempty"`
	// Changes describes the first few of the jobs that differ, removed and changed ones first. It is empty before
	// fsm.Rules6.
	Changes []JobChange `cbor:"11,keyasint,omitempty"`
	// SettingChanges names the settings and channels that differ. It is empty before fsm.Rules7.
	SettingChanges []SettingChange `cbor:"12,keyasint,omitempty"`
}

// SettingChange says how a revision changes one setting or notification channel. It never contains a value.
type SettingChange struct {
	// Type is "setting" or "channel".
	Type string `json:"type" cbor:"1,keyasint,omitempty"`
	Name string `json:"name" cbor:"2,keyasint,omitempty"`
	// Kind is "added", "changed" or "removed".
	Kind string `json:"kind" cbor:"3,keyasint,omitempty"`
}

// Subject returns the type and the name, such as "channel ops".
func (c SettingChange) Subject() string { return c.Type + " " + c.Name }

// JobChange says how a revision has changed one job.
type JobChange struct {
	Job string `cbor:"1,keyasint,omitempty"`
	// Kind is "added", "changed" or "removed".
	Kind string `cbor:"2,keyasint,omitempty"`
	// Keys names the keys whose values differ. Values are never recorded.
	Keys     []string `cbor:"3,keyasint,omitempty"`
	Revision uint64   `cbor:"4,keyasint,omitempty"`
	Millis   int64    `cbor:"5,keyasint,omitempty"`
	// Person is the user who pushed or loaded the files. If Node noticed the change by itself, Person is empty.
	Person string `cbor:"6,keyasint,omitempty"`
	Node   string `cbor:"7,keyasint,omitempty"`
}

// JobDigest identifies one job definition in a [Revision].
type JobDigest struct {
	_      struct{} `cbor:",toarray"`
	Name   string
	Digest Digest
}

// FileMaintenance is the maintenance that the configuration files declare, merged from all of their
// saltpeter_maintenance sections. Its lists are sorted, and the names in them may contain wildcards.
type FileMaintenance struct {
	Global   bool     `json:"global" cbor:"1,keyasint,omitempty"`
	Machines []string `json:"machines,omitempty" cbor:"2,keyasint,omitempty"`
	// Groups lists groups of jobs.
	Groups []string `json:"groups,omitempty" cbor:"3,keyasint,omitempty"`
	Jobs   []string `json:"jobs,omitempty" cbor:"4,keyasint,omitempty"`
}
