package server

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"

	"github.com/syscollective/saltpeter/api"
	"github.com/syscollective/saltpeter/api/summary"
	"github.com/syscollective/saltpeter/internal/model"
)

// A skip records that a job did not start when it was due, for example because of maintenance. One skip covers
// consecutive scheduled times with the same reason, from First to Last, in Unix seconds.

// farFutureMillis is a Unix time in milliseconds that is later than any scheduled time.
const farFutureMillis = int64(1) << 62

// listAllSkippedStarts lists the scheduled starts that were skipped, for all jobs, newest first.
func (c *apiCall) listAllSkippedStarts() error {
	query := c.parseSkipQuery()
	group, hasGroup := c.params["group"]
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		// Collect a page of candidates from each job. paginate then sorts them by key, and picks the actual page.
		found := map[string]api.JobSkip{}
		addJob := func(job, jobGroup string) {
			if !hasGroup || jobGroup == group {
				query.collect(found, view, job, jobGroup)
			}
		}
		view.Jobs("", func(job model.JobStatus) bool {
			if job.Skipped > 0 {
				addJob(job.Job.Name, job.Job.Group)
			}
			return true
		})
		for _, job := range summary.RemovedJobs(view) {
			addJob(job.Name, job.Group)
		}

		page, err := paginate(c, view, cursorSkips, found)
		page.Notes = c.notesOnUnknownNames(view, &summary.RunQuery{Group: group}, len(found) == 0)
		return page, err
	})
}

// skipQuery selects one page of the skipped starts of all jobs.
type skipQuery struct {
	since, until time.Time
	reasons      []string // nil selects every reason
	limit        int      // page size
	after        string   // skipSortKey of the last item on the previous page, or ""
}

func (c *apiCall) parseSkipQuery() skipQuery {
	query := skipQuery{
		since: c.timeParam("since", time.UnixMilli(0)),
		until: c.timeParam("until", time.UnixMilli(farFutureMillis)),
	}
	if text, present := c.params["reason"]; present {
		query.reasons = strings.Split(text, ",")
	}
	for _, reason := range query.reasons {
		if !slices.Contains(skipReasonNames(), reason) {
			c.recordParamError(invalidParamError("reason", reason, "a reason: "+strings.Join(skipReasonNames(), ", ")))
		}
	}
	query.limit, query.after = c.parsePagination(cursorSkips)
	return query
}

// collect finds one job's skip records that match the query, and adds them to the found map. The map is keyed by
// skipSortKey. collect starts with the newest record and stops once it has enough for a page.
func (q skipQuery) collect(found map[string]api.JobSkip, view summary.View, job, jobGroup string) {
	const minCount = 0 // don't include skips that ended before q.since
	skips := view.LastSkips(job, q.since.Unix(), minCount)

	remaining := q.limit + 1 // one extra item shows that there is a next page
	var addedTime int64      // the time of the most recently added skip
	for _, skip := range slices.Backward(skips) {
		// Don't stop between skips of the same second, because their keys may sort in a different order.
		if remaining <= 0 && skip.Last != addedTime {
			break
		}
		if !q.matches(&skip) {
			continue
		}
		key := skipSortKey(job, &skip)
		isOnEarlierPage := key <= q.after
		if isOnEarlierPage {
			continue
		}

		found[key] = api.JobSkip{Job: job, Group: jobGroup, Skip: summary.SkipOf(&skip)}
		remaining--
		addedTime = skip.Last
	}
}

// matches reports whether skip overlaps the query's period and has one of its reasons.
func (q skipQuery) matches(skip *model.Skip) bool {
	overlapsPeriod := skip.Last >= q.since.Unix() && skip.First < q.until.Unix()
	return overlapsPeriod && (q.reasons == nil || slices.Contains(q.reasons, skip.Reason.String()))
}

// skipSortKey returns a key that identifies a skip and sorts the newest skips first.
func skipSortKey(job string, skip *model.Skip) string {
	// Keys are compared as text. Counting back from a distant time gives newer skips smaller numbers of equal length.
	const farFutureSeconds = 1 << 54
	reversedTime := farFutureSeconds - skip.Last

	// A job can have several skips in one second, because of starts that users planned. The detail tells them apart.
	detailHash := crc32.ChecksumIEEE([]byte(skip.Detail))
	return fmt.Sprintf("%016d %s %d %08x", reversedTime, job, skip.First, detailHash)
}

// listJobSkippedStarts lists the skipped starts of one job, oldest first.
func (c *apiCall) listJobSkippedStarts() error {
	limit, afterTime := c.parseNumericPagination(cursorSkips, int64Key)
	name := c.r.PathValue("job")
	return c.respondWithLongPoll(func(view summary.View) (any, error) {
		skips := view.Skips(name)
		// Reject an unknown job. A job that was removed from the configuration still counts as known.
		if len(skips) == 0 && !summary.IsRemovedJob(view, name) {
			if _, err := summary.FindJob(view, name); err != nil {
				return nil, err
			}
		}

		page := newEmptyPage[api.Skip](view)
		var addedTime int64 // the time of the page's last item, which becomes the next cursor
		for _, skip := range skips {
			if skip.First <= int64(afterTime) {
				continue
			}

			// The cursor holds only a time, so a page can't end between two skips of the same second. Starts that users
			// planned can cause such skips.
			if len(page.Items) >= limit && skip.First != addedTime {
				page.NextCursor = encodeNumericCursor(cursorSkips, uint64(addedTime))
				break
			}
			addedTime = skip.First
			page.Items = append(page.Items, summary.SkipOf(&skip))
		}
		return page, nil
	})
}

// skipReasonNames returns the names of all reasons for skipping a run.
func skipReasonNames() (names []string) {
	// Reasons are numbered from 1. For a number past the last reason, String returns "reason N".
	for r := model.SkipReason(1); !strings.HasPrefix(r.String(), "reason "); r++ {
		names = append(names, r.String())
	}
	return names
}
