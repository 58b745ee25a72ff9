package server

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter"
	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
)

// skipReasonNames returns the names of all reasons for skipping a run.
func skipReasonNames() (names []string) {
	for r := saltpeter.SkipReason(1); !strings.HasPrefix(r.String(), "reason "); r++ {
		names = append(names, r.String())
	}
	return names
}

// farFutureMillis is a Unix time in milliseconds that is later than any scheduled time.
const farFutureMillis = int64(1) << 62

// listAllSkippedStarts lists the scheduled starts that were skipped, for all jobs, newest first.
func (c *apiCall) listAllSkippedStarts() error {
	since := c.timeParam("since", time.UnixMilli(0))
	until := c.timeParam("until", time.UnixMilli(farFutureMillis))
	var reasons []string
	if text, present := c.params["reason"]; present {
		reasons = strings.Split(text, ",")
		for _, reason := range reasons {
			if !slices.Contains(skipReasonNames(), reason) {
				c.recordParamError(
					invalidParamError("reason", reason, "a reason: "+strings.Join(skipReasonNames(), ", ")))
			}
		}
	}
	limit, after := c.parsePagination(cursorSkips)
	group, hasGroup := c.params["group"]
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		found := map[string]api.JobSkip{}
		addSkips := func(job, jobGroup string) {
			if hasGroup && jobGroup != group {
				return
			}
			remaining := limit + 1 // one page never needs more skips of a single job
			lastAdded := int64(0)
			for _, skip := range slices.Backward(view.LastSkips(job, since.Unix(), 0)) {
				if remaining <= 0 && skip.Last != lastAdded {
					break
				}
				if skip.Last < since.Unix() || skip.First >= until.Unix() {
					continue
				}
				if reasons != nil && !slices.Contains(reasons, skip.Reason.String()) {
					continue
				}
				// Planned starts can be skipped in the same second as other starts, so the key includes the detail.
				key := fmt.Sprintf("%016d %s %d %08x", farFutureMillis>>8-skip.Last, job, skip.First,
					crc32.ChecksumIEEE([]byte(skip.Detail)))
				if key <= after {
					continue
				}
				found[key] = api.JobSkip{Job: job, Group: jobGroup, Skip: summary.SkipOf(&skip)}
				remaining--
				lastAdded = skip.Last
			}
		}
		view.Jobs("", func(job saltpeter.JobStatus) bool {
			if job.Skipped > 0 {
				addSkips(job.Job.Name, job.Job.Group)
			}
			return true
		})
		for _, job := range summary.RemovedJobs(view) {
			addSkips(job.Name, job.Group)
		}
		page, err := paginate(c, view, cursorSkips, found)
		page.Notes = c.notesOnUnknownNames(view, &summary.RunQuery{Group: group}, len(found) == 0)
		return page, err
	})
}
