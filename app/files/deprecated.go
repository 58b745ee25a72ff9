package files

import (
	"context"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/config"
)

// Before is the former name of [LastStartSettings].
//
// Deprecated: Use [LastStartSettings].
func Before(n *config.Node) (saltpeter.Settings, bool) {
	return LastStartSettings(n)
}

// ReadWhen is the former name of [Files.ReloadOnRequest].
//
// Deprecated: Use [Files.ReloadOnRequest].
func (f *Files) ReadWhen(ctx context.Context, requests <-chan struct{}) error {
	return f.ReloadOnRequest(ctx, requests)
}

// Valid is the former name of [Files.LatestValid].
//
// Deprecated: Use [Files.LatestValid].
func (f *Files) Valid() *config.Result {
	return f.LatestValid()
}

// Begin is the former name of [Files.ActivateAtStartup].
//
// Deprecated: Use [Files.ActivateAtStartup].
func (f *Files) Begin(ctx context.Context, leader Leadership) {
	f.ActivateAtStartup(ctx, leader)
}

// Follow is the former name of [Files.TrackActive].
//
// Deprecated: Use [Files.TrackActive].
func (f *Files) Follow(ctx context.Context, active func() *saltpeter.Revision) error {
	return f.TrackActive(ctx, active)
}

// Applied is the former name of [Files.NotifyApplied].
//
// Deprecated: Use [Files.NotifyApplied].
func (f *Files) Applied() {
	f.NotifyApplied()
}

// Over is the former name of [Files.BaseDigest].
//
// Deprecated: Use [Files.BaseDigest].
func (f *Files) Over() string {
	return f.BaseDigest()
}

// Cluster is the former name of [ClusterLeadership].
//
// Deprecated: Use [ClusterLeadership].
type Cluster = ClusterLeadership

// Holders is the former name of [MembersWithSameFiles].
//
// Deprecated: Use [MembersWithSameFiles].
type Holders = MembersWithSameFiles

// Source is the former name of [Files.JobLocation].
//
// Deprecated: Use [Files.JobLocation].
func (f *Files) Source(job string, definition saltpeter.Digest) string {
	return f.JobLocation(job, definition)
}
