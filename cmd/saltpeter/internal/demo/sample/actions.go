package sample

import (
	"time"

	"github.com/syscollective/saltpeter/internal/model"
)

// HistoryLength is how far the sample history goes back. It exceeds a week so that the demo can show a job that has
// become slower. Saltpeter detects that by comparing with runs that are more than a week old.
const HistoryLength = 8 * day

// UserAction is something that a person did in the sample history. Exactly one of Start, Exec, Window and KnownJob is
// set.
type UserAction struct {
	Time     time.Time
	Person   string
	Start    *model.StartRequest // starts a job
	Exec     *model.Job          // runs a one-off command, as spctl exec does
	Window   *model.Window       // sets a pause or a maintenance window
	KnownJob string              // marks this job's failure as known
	Remark   string              // explains the known failure
}

// UserActions returns the manual actions of the sample history, such as deployments. They take place during office
// hours on the days before demoStart, in demoStart's time zone.
func UserActions(demoStart time.Time) []UserAction {
	// at returns a time on the day that is the given number of days after demoStart. Negative days are in the past.
	at := func(days, hour, minute int) time.Time {
		y, m, d := demoStart.Date()
		return time.Date(y, m, d+days, hour, minute, 0, 0, demoStart.Location())
	}
	deploy := func(version, note string) *model.StartRequest {
		return &model.StartRequest{
			Job: "deploy-shop", Note: note, Parameters: map[string]string{"VERSION": version},
		}
	}

	return []UserAction{
		{Time: at(-7, 11, 24), Person: "mara", Start: deploy("4.17.0", "new checkout page")},
		{Time: at(-6, 9, 52), Person: "jonas", Start: &model.StartRequest{Job: "clean-disk"}},
		{Time: at(-5, 15, 3), Person: "mara", Start: deploy("4.17.1", "fix rounding of discounts")},
		{Time: at(-4, 10, 31), Person: "jonas", Start: &model.StartRequest{Job: "migrate-uploads"}},
		{Time: at(-4, 13, 0), Person: "jonas", Window: &model.Window{
			Scope: model.ScopeMachine, Name: "cache-02", Reason: "replacing a memory module",
			UntilMillis: at(-4, 15, 0).UnixMilli(),
		}},
		{Time: at(-3, 14, 12), Person: "priya", Start: deploy("4.17.2", "faster product search")},
		{
			Time: at(-2, 10, 15), Person: "priya", KnownJob: "sync-partner-feed",
			Remark: "the wholesaler is renewing its certificate",
		},
		{Time: at(-2, 11, 47), Person: "jonas", Start: &model.StartRequest{Job: "migrate-uploads"}},
		{Time: at(-2, 16, 38), Person: "jonas", Exec: &model.Job{
			Command: "disk-usage /var", Targets: []string{"web-*"}, TargetType: "glob",
		}},
		{Time: at(-1, 14, 9), Person: "mara", Start: deploy(brokenRelease, "gift wrapping")},
		{Time: at(-1, 14, 51), Person: "mara", Start: deploy("4.18.1", "gift wrapping, with its migration")},
		{Time: at(-1, 16, 20), Person: "priya", Window: &model.Window{
			Scope: model.ScopeJob, Name: "send-newsletter", Pause: true, Reason: "no offers until the sale",
			UntilMillis: at(4, 8, 0).UnixMilli(),
		}},
		{Time: at(-1, 17, 5), Person: "jonas", Window: &model.Window{
			Scope: model.ScopeMachine, Name: "lb-02", Reason: "moving to another rack", Planned: true,
			FromMillis: at(2, 10, 0).UnixMilli(), UntilMillis: at(2, 12, 0).UnixMilli(),
		}},
	}
}

// StartupJobs returns the jobs to start when the demo begins. They provide two things that the restored sample history
// can't:
//   - A run in progress. One of the jobs takes a long time.
//   - Open alerts. The other jobs fail on a machine with a simulated full disk. The user is notified of these failures,
//     and again when the jobs recover.
func StartupJobs() []string {
	return []string{"backup-orders", "migrate-uploads", "check-disk-space", "highstate"}
}
