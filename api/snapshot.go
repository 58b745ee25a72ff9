package api

import (
	"github.com/syscollective/saltpeter/internal/backup"
)

// SaveOptions say what goes into a backup.
type SaveOptions struct {
	Output bool // the output of all runs
	Stale  bool // as the node knows it: works without a leader
}

// RestoreOptions say how to restore.
type RestoreOptions struct {
	DryRun  bool // check, and tell what would be
	Foreign bool // also the backup of another cluster
}

// Restored tells what a restore did, or would do.
type Restored struct {
	DryRun     bool          `json:"dry_run"`
	Backup     backup.About  `json:"backup"`
	Totals     backup.Totals `json:"totals"`
	Cluster    string        `json:"cluster"`    // that was, or would be, restored
	Before     uint64        `json:"before"`     // its index before
	Unfinished int           `json:"unfinished"` // its runs in progress before
	Index      uint64        `json:"index"`      // at which the restored record is active; 0 with dry_run
	Epoch      uint64        `json:"epoch"`      // now
	Ended      int           `json:"ended"`      // machines that were unfinished in the backup
	LeftOut    uint64        `json:"left_out"`   // bytes of output that neither the backup nor the cluster has
	Members    int           `json:"members"`
	Reached    int           `json:"reached"` // members that have applied it by now
	// Deletes is what the limits that are active after the restore delete of the backup's history, after history_delay.
	Deletes Deletion `json:"deletes,omitzero"`
	// Pushed reports that the backup's configuration was pushed, so that it stays active instead of the nodes' files.
	Pushed bool `json:"pushed,omitempty"`
}
