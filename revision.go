package saltpeter

// Revision is a numbered version of the cluster's configuration. Its settings and jobs were either pushed by a user, or
// loaded from the files of the node that was the leader at the time.
type Revision struct {
	Number uint64 `cbor:"1,keyasint,omitempty"`
	Millis int64  `cbor:"2,keyasint,omitempty"`
	// Actor is the node whose files were loaded, or a user.
	Actor string `cbor:"3,keyasint,omitempty"`
	// Proposal is the ID of the proposal that created the revision.
	Proposal string `cbor:"4,keyasint,omitempty"`
	// FilesDigest is the SHA-256 hash of the configuration files, in hexadecimal.
	FilesDigest string `cbor:"5,keyasint,omitempty"`
	// Settings is stored in snapshots as JSON, under key 6.
	Settings    Settings        `cbor:"-"`
	Maintenance FileMaintenance `cbor:"7,keyasint,omitzero"`
	Jobs        []JobDigest     `cbor:"8,keyasint,omitempty"` // sorted by name
	// Pushed reports whether a user pushed the revision. If so, the nodes don't apply their own files.
	Pushed bool `cbor:"9,keyasint,omitempty"`
}

// PastRevision is the summary of a revision in the configuration history. The history includes the active revision.
type PastRevision struct {
	Number      uint64 `cbor:"1,keyasint"`
	Millis      int64  `cbor:"2,keyasint"`
	Actor       string `cbor:"3,keyasint,omitempty"`
	FilesDigest string `cbor:"4,keyasint,omitempty"`
	Jobs        int    `cbor:"5,keyasint,omitempty"`
	// Added, Changed and Removed count the jobs that differ from the previous revision.
	Added   int `cbor:"6,keyasint,omitempty"`
	Changed int `cbor:"7,keyasint,omitempty"`
	Removed int `cbor:"8,keyasint,omitempty"`
	// Pushed reports whether a user pushed the revision, as opposed to a node loading it from its files.
	Pushed bool `cbor:"9,keyasint,omitempty"`
	// By is the user who requested that a node's files be loaded. It is empty if the files were loaded automatically
	// after a change.
	By string `cbor:"10,keyasint,omitempty"`
}

// JobDigest identifies one job definition in a [Revision].
type JobDigest struct {
	_      struct{} `cbor:",toarray"`
	Name   string
	Digest Digest
}

// FileMaintenance is the saltpeter_maintenance section, merged from all configuration files. Its lists are sorted, and
// the names in them may contain wildcards. See [IsPattern].
type FileMaintenance struct {
	Global   bool     `json:"global" cbor:"1,keyasint,omitempty"`
	Machines []string `json:"machines,omitempty" cbor:"2,keyasint,omitempty"`
	// Groups lists groups of jobs.
	Groups []string `json:"groups,omitempty" cbor:"3,keyasint,omitempty" since:"29,groups in saltpeter_maintenance"`
	Jobs   []string `json:"jobs,omitempty" cbor:"4,keyasint,omitempty" since:"29,jobs in saltpeter_maintenance"`
}
