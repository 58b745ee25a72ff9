package api

import "github.com/syscollective/saltpeter/internal/storage/backup"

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

// Restored is the result of restoring a backup, or of a dry run of the restore.
type Restored struct {
	DryRun        bool            `json:"dry_run"`
	Backup        backup.Metadata `json:"backup"`
	Totals        backup.Totals   `json:"totals"`
	IntoClusterID string          `json:"cluster"`    // ID of the cluster that is restored into
	IndexBefore   uint64          `json:"before"`     // the cluster's log index before the restore
	Unfinished    int             `json:"unfinished"` // number of runs in progress before the restore
	// Index is the log index at which the restored state became active. It is 0 for a dry run.
	Index uint64 `json:"index"`
	Epoch uint64 `json:"epoch"` // number that increases with each restore
	// Ended counts the machines whose command was unfinished when the backup was made. The restore marks them as ended.
	Ended int `json:"ended"`
	// LeftOut is the number of bytes of output that neither the backup nor the cluster has.
	LeftOut        uint64 `json:"left_out"`
	Members        int    `json:"members"`
	MembersApplied int    `json:"reached"` // number of members that have applied the restore so far
	// Deletes estimates how much of the backup's history will be deleted, because it exceeds the limits that are active
	// after the restore. The deletion happens after the time set by history_delay.
	Deletes Deletion `json:"deletes,omitzero"`
	// Pushed reports whether a user had uploaded the configuration in the backup. If so, that configuration stays
	// active, and the files on the nodes' disks don't apply.
	Pushed bool `json:"pushed,omitempty"`
}
