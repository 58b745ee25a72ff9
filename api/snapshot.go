package api

import (
	"github.com/syscollective/saltpeter/internal/backup"
)

// SaveOptions specifies what a backup contains.
type SaveOptions struct {
	Output bool // include the output of all runs
	Stale  bool // save the node's local state, which works without a leader
}

// RestoreOptions specifies how to restore a backup.
type RestoreOptions struct {
	DryRun  bool // only check the backup and report what a restore would do
	Foreign bool // also accept a backup from a different cluster
}

// Restored is the result of a restore, or of its dry run.
type Restored struct {
	DryRun     bool            `json:"dry_run"`
	Backup     backup.Metadata `json:"backup"`
	Totals     backup.Totals   `json:"totals"`
	Cluster    string          `json:"cluster"`    // ID of the cluster that is restored into
	Before     uint64          `json:"before"`     // the cluster's log index before the restore
	Unfinished int             `json:"unfinished"` // number of runs in progress before the restore
	// Index is the log index at which the restored state became active. It is 0 for a dry run.
	Index uint64 `json:"index"`
	Epoch uint64 `json:"epoch"` // the cluster's current epoch; a restore starts a new one
	// Ended is the number of machines that were unfinished in the backup, and that the restore therefore ended.
	Ended int `json:"ended"`
	// LeftOut is the number of bytes of output that neither the backup nor the cluster has.
	LeftOut uint64 `json:"left_out"`
	Members int    `json:"members"`
	Reached int    `json:"reached"` // number of members that have applied the restore so far
	// Deletes estimates how much of the backup's history exceeds the limits that are active after the restore. That
	// history is deleted once history_delay has passed.
	Deletes Deletion `json:"deletes,omitzero"`
	// Pushed reports whether the backup's configuration was pushed. If so, it stays active instead of the nodes' files.
	Pushed bool `json:"pushed,omitempty"`
}
