package app

import (
	"github.com/syscollective/saltpeter/app/commit"
	"github.com/syscollective/saltpeter/cluster"
	"github.com/syscollective/saltpeter/fsm"
	"github.com/syscollective/saltpeter/internal/model/targeting"
	"github.com/syscollective/saltpeter/scheduler"
)

// Other packages find these optional interfaces by type assertion. Without the following lines, a changed signature
// would silently switch a feature off.
var (
	_ cluster.AppliedIndexer      = (*fsm.Store)(nil)
	_ cluster.ProgressReporter    = (*fsm.Store)(nil)
	_ cluster.SnapshotSizer       = (*fsm.Store)(nil)
	_ scheduler.RunLister         = (*fsm.View)(nil)
	_ targeting.DepartureRecorder = (*commit.Leadership)(nil)
)
